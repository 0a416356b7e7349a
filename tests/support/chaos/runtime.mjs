// Makes a thread deterministic: simulated time, seeded `Math.random`, synchronous compression and
// compilation of WebAssembly. Time advances only while no callback is runnable, so the outcome does
// not depend on the speed of the machine. Code that runs this way must not wait for real I/O.

import { setImmediate as nextTurn } from 'node:timers/promises';
import { gunzipSync } from 'node:zlib';
import FakeTimers from '@sinonjs/fake-timers';
import { uniformFloat64 } from 'pure-rand/distribution/uniformFloat64';
import { mersenne } from 'pure-rand/generator/mersenne';
import { concat, gzip } from '../../../tools/servers/fake-couchdb/bytes.mjs';

/**
 * The number of event loop turns without a timer after which a busy loop is assumed. Reading 10,000
 * documents takes about a tenth of this.
 */
const MAX_TURNS_PER_TIMER = 300_000;
/** Aborts a scenario that sends requests endlessly. Most scenarios need a few thousand timers. */
const MAX_TIMERS = 200_000;
/** zlib's default, which `CompressionStream` uses. */
const COMPRESSION_LEVEL = 6;

/** Replacements for the streams that run on Node's thread pool. */
const SYNCHRONOUS_STREAMS = {
  CompressionStream: defineSynchronousStream((bytes) => gzip(bytes, COMPRESSION_LEVEL)),
  DecompressionStream: defineSynchronousStream(gunzipSync),
};

/** @param {(bytes: any) => unknown} convert Receives the entire input, and returns the output. */
function defineSynchronousStream(convert) {
  return class extends TransformStream {
    constructor() {
      const chunks = [];
      super({
        transform(chunk) {
          chunks.push(chunk);
        },
        flush(controller) {
          controller.enqueue(convert(concat(chunks)));
        },
      });
    }
  };
}

/**
 * Waits in simulated time.
 *
 * @param {number} ms
 */
export function sleep(ms) {
  return new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
}

/**
 * Polls with exponential backoff until a condition holds.
 *
 * @param {() => unknown} condition May return a promise.
 * @param {number} timeoutMs In simulated time.
 * @returns {Promise<boolean>} `false` if the timeout expired.
 */
export async function eventually(condition, timeoutMs) {
  const deadline = Date.now() + timeoutMs;
  for (let delayMs = 250; !(await condition()); delayMs *= 1.5) {
    if (Date.now() >= deadline) return false;
    await sleep(Math.min(delayMs, deadline - Date.now()));
  }
  return true;
}

/**
 * Runs a task in simulated time, and discards any timers that are still pending when it ends.
 *
 * @template T
 * @param {() => Promise<T>} task
 * @returns {Promise<T>}
 * @throws If the task deadlocks or does not end. It may then still be running.
 */
export async function runDeterministically(task) {
  const { random } = Math;
  const { compile, instantiate } = WebAssembly;
  const { CompressionStream, DecompressionStream } = globalThis;
  const generator = mersenne(1);
  Math.random = () => uniformFloat64(generator);
  Object.assign(WebAssembly, {
    compile: compileSynchronously,
    instantiate: instantiateSynchronously,
  });
  Object.assign(globalThis, SYNCHRONOUS_STREAMS);
  const clock = FakeTimers.install({
    now: Date.UTC(2026, 0, 1),
    toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'Date', 'performance'],
  });
  // As in Node, a timeout takes at least a millisecond. Otherwise a wait for a fraction of one
  // would never end.
  const { setTimeout: schedule } = clock;
  clock.setTimeout = (callback, ms, ...args) => schedule(callback, ms >= 1 ? ms : 1, ...args);
  try {
    const result = task();
    await advanceUntilSettled(clock, result);
    return await result;
  } finally {
    clock.uninstall();
    Object.assign(WebAssembly, { compile, instantiate });
    Object.assign(globalThis, { CompressionStream, DecompressionStream });
    Math.random = random;
  }
}

/**
 * @param {FakeTimers.Clock} clock
 * @param {Promise<unknown>} promise
 */
async function advanceUntilSettled(clock, promise) {
  let isSettled = false;
  Promise.allSettled([promise]).then(() => {
    isSettled = true;
  });
  await waitUntilIdle();
  for (let timers = 0; !isSettled; timers++) {
    if (timers === MAX_TIMERS)
      throw new Error(`The simulation has not ended after ${MAX_TIMERS} timers`);
    if (clock.countTimers() === 0)
      throw new Error('Deadlock: the simulation is waiting, and no timer is pending');
    fireNextTimer(clock);
    await waitUntilIdle();
  }
}

/**
 * Fires the next timer in a separate task, so that an error in its callback is an uncaught
 * exception, as with a real timer.
 *
 * @param {FakeTimers.Clock} clock
 */
function fireNextTimer(clock) {
  setImmediate(() => clock.next());
}

async function waitUntilIdle() {
  for (let turns = 0; turns < MAX_TURNS_PER_TIMER; turns++) {
    await nextTurn();
    if (!process.getActiveResourcesInfo().includes('Immediate')) return;
  }
  throw new Error('Busy loop: callbacks keep scheduling each other');
}

/** @param {BufferSource} bytes */
async function compileSynchronously(bytes) {
  return new WebAssembly.Module(bytes);
}

/**
 * @param {BufferSource | WebAssembly.Module} source
 * @param {WebAssembly.Imports} imports
 */
async function instantiateSynchronously(source, imports) {
  if (source instanceof WebAssembly.Module) return new WebAssembly.Instance(source, imports);
  const module = new WebAssembly.Module(source);
  return { module, instance: new WebAssembly.Instance(module, imports) };
}
