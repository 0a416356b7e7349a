// Adds latency to a TCP connection, without reducing its throughput.
import { resetSocket } from './reset-socket.mjs';

/** Reading from a socket pauses while more than this many of its bytes are queued. */
const MAX_QUEUED_BYTES = 64 * 1024 * 1024;

/** Timers have a resolution of 1 ms. Sending up to 0.5 ms early keeps the average delay right. */
const TIMER_TOLERANCE_MS = 0.5;

/**
 * Forwards one direction of a connection. Data, the end of the stream and resets are all delayed,
 * and stay in order even if the latency is lowered.
 *
 * @param {import('node:stream').Readable} source
 * @param {import('node:net').Socket} destination
 * @param {() => number} getDueTime - Returns when something that is read now should be delivered,
 *   on the `performance.now()` clock.
 */
export function pipeWithDelay(source, destination, getDueTime) {
  /** @type {{ kind: 'data' | 'end' | 'reset', chunk: Uint8Array, dueAt: number }[]} */
  const queue = [];
  let queuedBytes = 0;
  let lastDueAt = 0;
  let isTimerSet = false;
  let needsDrain = false;
  let isResetQueued = false;

  function flush() {
    isTimerSet = false;
    while (queue.length > 0) {
      const { kind, chunk, dueAt } = queue[0];
      if (needsDrain && kind !== 'reset') return;
      const delayMs = dueAt - performance.now();
      if (delayMs > TIMER_TOLERANCE_MS) {
        isTimerSet = true;
        setTimeout(flush, delayMs);
        return;
      }
      queue.shift();
      if (destination.destroyed) continue;
      if (kind === 'data') {
        queuedBytes -= chunk.length;
        if (queuedBytes < MAX_QUEUED_BYTES / 2) source.resume();
        needsDrain = destination.writable && !destination.write(chunk);
      } else if (kind === 'end') {
        destination.end();
      } else {
        resetSocket(destination);
      }
    }
  }

  /**
   * @param {'data' | 'end' | 'reset'} kind
   * @param {Uint8Array} [chunk]
   */
  function enqueue(kind, chunk = new Uint8Array()) {
    lastDueAt = Math.max(lastDueAt, getDueTime());
    queue.push({ kind, chunk, dueAt: lastDueAt });
    if (!isTimerSet) flush();
  }

  function enqueueReset() {
    if (!isResetQueued) enqueue('reset');
    isResetQueued = true;
  }

  source.on('data', (/** @type {any} */ chunk) => {
    queuedBytes += chunk.length;
    if (queuedBytes > MAX_QUEUED_BYTES) source.pause();
    enqueue('data', chunk);
  });
  source.on('end', () => enqueue('end'));
  source.on('error', enqueueReset);
  source.on('close', () => {
    if (!source.readableEnded) enqueueReset();
  });
  destination.on('drain', () => {
    needsDrain = false;
    if (!isTimerSet) flush();
  });
}
