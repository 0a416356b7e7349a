// Keeps one bad document from failing the others in a call of a local database.
import { isPermanent } from '../../http/error-classes.js';
import { getProperty } from '../../util/guards.js';
import { FailureRun } from '../common/failure-run.js';

export interface Operation<Item> {
  run: (items: Item[]) => Promise<unknown>;
  /** Is called for an item that fails alone. */
  onFailure: (item: Item, error: unknown) => void;
}

/**
 * Runs an operation for all items. If it fails, it is run for each half, in order.
 *
 * @throws An error that is not caused by single items, such as that of a full disk.
 */
export async function isolateFailures<Item>(
  items: Item[],
  { run, onFailure }: Operation<Item>,
): Promise<void> {
  const failureRun = new FailureRun();
  const runPart = async (part: Item[]): Promise<void> => {
    try {
      await run(part);
      failureRun.end();
    } catch (error) {
      if (!mayConcernOneItem(error)) throw error;
      if (part.length > 1) {
        const middle = Math.ceil(part.length / 2);
        await runPart(part.slice(0, middle));
        await runPart(part.slice(middle));
        return;
      }
      if (failureRun.add(1)) throw error;
      for (const item of part) onFailure(item, error);
    }
  };
  await runPart(items);
}

/** An error without a status or a code is an exception of the app, which PouchDB reports at once. */
function mayConcernOneItem(error: unknown): boolean {
  return Boolean(getProperty(error, 'status') ?? getProperty(error, 'code')) && !isPermanent(error);
}
