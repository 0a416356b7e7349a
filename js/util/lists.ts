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
