// Opens connections in Node before they are needed, as a browser does for `<link rel=preconnect>`.
// Their handshakes then overlap the first request, which has to succeed before others are sent.
import type { Agent, ClientRequestArgs } from 'node:http';
import type { Socket } from 'node:net';
import { unrefTimer } from '../platform/environment.ts';
import { startTimeout } from '../platform/timers.ts';
import { getProperty } from '../util/guards.ts';
import { MAX_UNCONFIRMED_REQUESTS } from './lockout-guard.ts';

/**
 * The requests that follow the login, and one more. Otherwise, a download that starts just before
 * the last of their responses would wait for a handshake.
 */
const CONNECTION_COUNT = MAX_UNCONFIRMED_REQUESTS + 1;

/** Shorter than the time for which servers usually wait for a request. */
const MAX_IDLE_MS = 3_000;

/** The members of an agent that open connections. */
export interface ConnectingAgent extends Pick<Agent, 'sockets' | 'freeSockets'> {
  /** Returns a key that is equal for requests that can share a connection. */
  getName(options: ClientRequestArgs): string;
  createConnection(options: ClientRequestArgs, callback?: unknown): Socket;
}

export function isConnectingAgent(value: unknown): value is ConnectingAgent {
  return typeof getProperty(value, 'createConnection') === 'function';
}

export class SpareConnections {
  readonly #agent: ConnectingAgent;
  readonly #connect: ConnectingAgent['createConnection'];
  readonly #expectedHosts = new Set<unknown>();
  readonly #nameBySocket = new Map<Socket, string>();

  /**
   * Makes `agent` use a spare connection before it opens another.
   *
   * @param prototype - That of `agent`. Tools that mock the network replace its methods at any time.
   */
  constructor(agent: ConnectingAgent, prototype: ConnectingAgent) {
    this.#agent = agent;
    this.#connect = (...args) => prototype.createConnection.apply(agent, args);
    agent.createConnection = (options, callback) =>
      this.#take(options) ?? this.#open(options, callback);
  }

  /** Opens spare connections as soon as the next one to this host has shown that it is reachable. */
  expect(hostname: string): void {
    this.#expectedHosts.add(hostname);
  }

  close(): void {
    for (const socket of this.#nameBySocket.keys()) socket.destroy();
  }

  #take(options: ClientRequestArgs): Socket | undefined {
    for (const [socket, name] of this.#nameBySocket) {
      // Any data would be taken for the response to the next request.
      const isUsable = socket.writable && socket.readableLength === 0;
      if (!isUsable || name !== this.#agent.getName(options)) continue;
      this.#nameBySocket.delete(socket);
      socket.ref();
      return socket;
    }
    return undefined;
  }

  #open(options: ClientRequestArgs, callback: unknown): Socket {
    const socket = this.#connect(options, callback);
    if (this.#expectedHosts.delete(options.host)) socket.once('connect', () => this.#fill(options));
    return socket;
  }

  #fill(options: ClientRequestArgs): void {
    const { sockets, freeSockets } = this.#agent;
    const name = this.#agent.getName(options);
    const openCount = (sockets[name]?.length ?? 0) + (freeSockets[name]?.length ?? 0);
    for (let count = openCount; count < CONNECTION_COUNT; count++) {
      const socket = this.#connect(options);
      this.#nameBySocket.set(socket, name);
      const closeIfUnused = () => {
        if (this.#nameBySocket.delete(socket)) socket.destroy();
      };
      socket.on('error', closeIfUnused);
      socket.unref();
      unrefTimer(startTimeout(closeIfUnused, MAX_IDLE_MS));
    }
  }
}
