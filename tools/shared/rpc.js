// Remote procedure calls over a message channel, for Node child processes and Web Workers.
// Parameters, results and events must be JSON-serializable.

/**
 * @typedef {{ id: number, method: string, params: any }} Request
 * @typedef {{ name?: string, status?: number, message: string }} SerializedError
 * @typedef {{ id?: number, result?: any, error?: SerializedError, event?: any }} Reply
 */

/**
 * The methods that a child process or worker offers. A method can call `emit` to send events, such
 * as progress updates, to the caller.
 *
 * @typedef {Record<string, (params: any, emit: (event: any) => void) => any>} Methods
 */

/** The calling side of a channel. */
export class RpcClient {
  #send;
  #onEvent;
  #nextId = 0;
  /** @type {Map<number, { resolve: (result: any) => void, reject: (error: Error) => void }>} */
  #pendingCalls = new Map();
  /** @type {Error | undefined} */
  #closeReason;

  /**
   * @param {(request: Request) => void} send
   * @param {(event: any) => void} [onEvent]
   */
  constructor(send, onEvent) {
    this.#send = send;
    this.#onEvent = onEvent;
  }

  /**
   * Calls a method on the other side.
   *
   * @param {string} method
   * @param {any} [params]
   * @returns {Promise<any>} The method's result. If the method throws, rejects with an `Error`
   *   that has the original `name` and `status`.
   */
  call(method, params) {
    if (this.#closeReason) return Promise.reject(this.#closeReason);
    return new Promise((resolve, reject) => {
      const id = this.#nextId++;
      this.#pendingCalls.set(id, { resolve, reject });
      this.#send({ id, method, params });
    });
  }

  /**
   * Handles a message from the other side.
   *
   * @param {Reply} reply
   */
  receive({ id, result, error, event }) {
    if (this.#closeReason) return;
    if (id === undefined) {
      this.#onEvent?.(event);
      return;
    }
    const { resolve, reject } = this.#pendingCalls.get(id);
    this.#pendingCalls.delete(id);
    if (error) reject(Object.assign(new Error(error.message), error));
    else resolve(result);
  }

  /**
   * Rejects all pending and future calls. If called more than once, the first reason is kept.
   *
   * @param {Error} reason
   */
  close(reason) {
    this.#closeReason ??= reason;
    for (const { reject } of this.#pendingCalls.values()) reject(this.#closeReason);
    this.#pendingCalls.clear();
  }
}

/**
 * Runs the requested method and sends back its result or error.
 *
 * @param {Methods} methods
 * @param {Request} request
 * @param {(reply: Reply) => void} send
 */
export async function handleRequest(methods, { id, method, params }, send) {
  try {
    const result = await methods[method](params, (event) => send({ event }));
    send({ id, result });
  } catch (error) {
    // PouchDB's errors carry the specific cause in `reason`.
    const message = error.reason || error.message || String(error);
    send({ id, error: { name: error.name, status: error.status, message } });
  }
}
