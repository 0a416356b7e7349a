// Helpers for lists that have an entry for each revision.

/** Like `Array.prototype.flatMap`, which takes several times as long in V8. */
export function flatMap<Item, Result>(
  items: readonly Item[],
  toList: (item: Item) => readonly Result[],
): Result[] {
  const results: Result[] = [];
  items.forEach((item) => toList(item).forEach((result) => results.push(result)));
  return results;
}

/** Like `Map.groupBy`, which older runtimes lack. The groups are in the order of their first items. */
export function groupBy<Item>(
  items: readonly Item[],
  keyOf: (item: Item) => string,
): Map<string, [Item, ...Item[]]> {
  const groups = new Map<string, [Item, ...Item[]]>();
  for (const item of items) {
    const key = keyOf(item);
    const group = groups.get(key);
    if (group) group.push(item);
    else groups.set(key, [item]);
  }
  return groups;
}

/** Divides a list into consecutive parts of `size` items. The last one may have fewer. */
export function chunksOf<Item>(items: readonly Item[], size: number): Item[][] {
  const count = Math.ceil(items.length / size);
  return Array.from({ length: count }, (_, index) => items.slice(index * size, (index + 1) * size));
}
