// Runs a script in a Node child process and calls its methods over IPC. Parameters never appear
// on the command line, where other users could read a password in a URL.
import { fork } from 'node:child_process';
import { handleRequest, RpcClient } from './rpc.js';

/**
 * @typedef {object} Child
 * @property {RpcClient['call']} call - Calls a method. Rejects if the process exits first.
 * @property {() => Promise<void>} stop - Kills the process and waits for it to exit.
 */

/**
 * Starts a script that calls {@link serveParent}.
 *
 * @param {URL} script
 * @param {object} [options]
 * @param {(event: any) => void} [options.onEvent] - Receives the events that the child emits.
 * @param {AbortSignal} [options.signal] - Rejects pending and future calls with its reason.
 * @returns {Child}
 */
export function startChild(script, { onEvent, signal } = {}) {
  signal?.throwIfAborted();
  const child = fork(script, [], { stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
  const client = new RpcClient((request) => child.send(request), onEvent);
  const onAbort = () => client.close(signal.reason);
  signal?.addEventListener('abort', onAbort);
  child.on('message', (/** @type {import('./rpc.js').Reply} */ reply) => client.receive(reply));
  child.on('error', (error) => client.close(error));
  const closed = new Promise((resolve) => {
    child.once('close', (code, signalName) => {
      signal?.removeEventListener('abort', onAbort);
      client.close(new Error(`the child process exited (${signalName ?? code})`));
      resolve(undefined);
    });
  });
  return {
    call: (method, params) => client.call(method, params),
    async stop() {
      child.kill('SIGKILL');
      await closed;
    },
  };
}

/**
 * Starts a child process, passes it to `use`, and stops it when `use` settles.
 *
 * @template T
 * @param {URL} script
 * @param {(child: Child) => Promise<T>} use
 * @param {Parameters<typeof startChild>[1]} [options]
 * @returns {Promise<T>}
 */
export async function withChild(script, use, options) {
  const child = startChild(script, options);
  try {
    return await use(child);
  } finally {
    await child.stop();
  }
}

/**
 * Offers `methods` to the parent process, and exits when the parent disconnects.
 *
 * @param {import('./rpc.js').Methods} methods
 */
export function serveParent(methods) {
  process.once('disconnect', () => process.exit());
  process.on('message', (/** @type {import('./rpc.js').Request} */ request) => {
    handleRequest(methods, request, (reply) => process.send(reply));
  });
}
