// Lets one tab at a time upload a revision. Afterwards, a diff tells the others whether it has
// arrived, so a lost message or a stolen lock only costs time.
//
// An upload may take minutes, and shows no progress. So a tab waits as long as the holder answers
// over a BroadcastChannel.
import { globals, isNodeBuild } from '../../../platform/environment.js';
import type { Doc } from '../../../protocol/types.js';
import { createChildController, onAbort, sleep, throwIfAborted } from '../../../util/async.js';
import { redactedUrl } from '../../../util/url.js';
import { holdLock } from '../../../util/web-locks.js';
import type { Server } from '../../transfer.js';

/** A holder that does not answer within one to two times this long is probably frozen. */
const MIN_ANSWER_WAIT_MS = 2_000;

const QUESTION = 'uploading?';
const ANSWER = 'uploading';

/**
 * Acquires a lock for each document, and holds them until `signal` aborts. Tabs may have read
 * different revisions with the same attachments.
 *
 * @returns Whether another tab has held any of them.
 * @throws if the signal aborts first.
 */
export async function lockUploads(
  docs: Doc[],
  target: Server,
  signal: AbortSignal,
): Promise<boolean> {
  if (isNodeBuild() || !globals.navigator?.locks || !globals.BroadcastChannel) return false;
  const prefix = `pouchdb-fast-sync upload ${redactedUrl(target.pouch)}`;
  const names = new Set(docs.map((doc) => `${prefix} ${doc._id}`));
  let wasContended = false;
  let isHolderFrozen = false;
  // The same order in all tabs prevents a deadlock.
  for (const name of Array.from(names).sort()) {
    const lock = new UploadLock(name, signal);
    if (await lock.acquire({ ifAvailable: true })) continue;
    wasContended = true;
    isHolderFrozen ||= !(await lock.acquireWhileHolderAnswers());
    throwIfAborted(signal);
    if (isHolderFrozen) await lock.acquire({ steal: true });
  }
  return wasContended;
}

class UploadLock {
  readonly #name: string;
  readonly #controller: AbortController;
  readonly #channel: BroadcastChannel;

  constructor(name: string, signal: AbortSignal) {
    this.#name = name;
    this.#controller = createChildController(signal);
    this.#channel = new BroadcastChannel(name);
    onAbort(this.#controller.signal, () => this.#channel.close());
  }

  /** Returns whether the lock is held. From then on, this tab answers the others. */
  async acquire(options: LockOptions): Promise<boolean> {
    const isAcquired = await holdLock(this.#name, options, this.#controller);
    if (!isAcquired || this.#controller.signal.aborted) return false;
    this.#channel.onmessage = ({ data }) => {
      if (data === QUESTION) void this.#answerUnlessFrozen();
    };
    // The previous holder may have left a question unanswered.
    this.#channel.postMessage(ANSWER);
    return true;
  }

  async acquireWhileHolderAnswers(): Promise<boolean> {
    const { signal } = this.#controller;
    let hasAnswered = true;
    this.#channel.onmessage = ({ data }) => {
      hasAnswered ||= data === ANSWER;
    };
    const acquiring = this.acquire({});
    while (hasAnswered && !signal.aborted) {
      hasAnswered = false;
      this.#channel.postMessage(QUESTION);
      // Jitter keeps the waiting tabs from stealing the lock at the same moment.
      const timeout = sleep(MIN_ANSWER_WAIT_MS * (1 + Math.random()), signal);
      if (await Promise.race([acquiring, timeout])) return true;
    }
    return false;
  }

  /**
   * Chromium delivers messages to a frozen tab, but stops its timers. In a background tab, it delays
   * a single timer by about a second.
   */
  async #answerUnlessFrozen(): Promise<void> {
    await sleep(0);
    if (!this.#controller.signal.aborted) this.#channel.postMessage(ANSWER);
  }
}
