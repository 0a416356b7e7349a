// Detects a database that fails for one document after the other. The planner does that for failed
// requests (src/link/failed_items.rs), but it sees neither error rows nor calls of PouchDB's methods.
import { isPermanent } from '../../http/error-classes.js';
import { getProperty } from '../../util/guards.js';

/**
 * If more documents than this fail in a row, the cause is probably not in the documents. It equals
 * the planner's `MAX_FAILED_ITEMS`.
 */
const MAX_FAILED_DOCS = 10;

export class FailureRun {
  #count = 0;

  /** Adds documents that have failed without a success in between. Returns whether to give up. */
  add(count: number): boolean {
    this.#count += count;
    return this.#count > MAX_FAILED_DOCS;
  }

  end(): void {
    this.#count = 0;
  }
}

interface Operation<Item> {
  run: (items: Item[]) => Promise<unknown>;
  /** Is called for an item that fails alone. */
  onFailure: (item: Item, error: unknown) => void;
}

/**
 * Runs an operation of a local database for all items. If it fails, it is run for each half, in
 * order, so that one bad document does not fail the others.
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
