// Finds the document for which a call of a local database fails. For a server, the planner does that.
import { isPermanent } from '../../http/error-classes.ts';
import { getProperty } from '../../util/guards.ts';

/**
 * Runs an operation for all items. If it fails, it is run for each half, in order, up to the first
 * item that fails alone.
 *
 * @returns That item, or `undefined` if all have succeeded.
 * @throws An error that is not caused by single items, such as that of a full disk.
 */
export async function runUntilFailure<Item>(
  items: Item[],
  run: (items: Item[]) => Promise<unknown>,
): Promise<{ item: Item; error: unknown } | undefined> {
  try {
    await run(items);
    return undefined;
  } catch (error) {
    const [item] = items;
    if (item === undefined || !mayConcernOneItem(error)) throw error;
    if (items.length === 1) return { item, error };
  }
  const middle = Math.ceil(items.length / 2);
  const failure = await runUntilFailure(items.slice(0, middle), run);
  return failure ?? runUntilFailure(items.slice(middle), run);
}

/** An error without a status or a code is an exception of the app, which PouchDB reports at once. */
function mayConcernOneItem(error: unknown): boolean {
  return Boolean(getProperty(error, 'status') ?? getProperty(error, 'code')) && !isPermanent(error);
}
