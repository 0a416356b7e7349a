// The network between the nodes of a cluster, with latency and partitions.
//
// Each node has a port mapper of its own. Instead of another node's port, it returns that of a relay
// for this pair of nodes, so all traffic between the nodes passes through this process.
import net from 'node:net';
import { Link } from '../link.mjs';
import { HOST, listen } from '../listen.mjs';
import { startPortMapper } from './port-mapper.mjs';

const SOCKET_OPTIONS = { noDelay: true };

/** One node's connection to the network. */
export class NetworkInterface {
  /** The round-trip time to other nodes, in milliseconds. Of two nodes, the higher value applies. */
  rttMs = 0;

  #isCutOff = false;
  /** @type {import('./port-mapper.mjs').Registration | undefined} */
  #registration;
  /** @type {Set<net.Socket>} */
  #sockets = new Set();
  /** @type {import('../listen.mjs').Listener[]} */
  #listeners = [];

  /**
   * Starts the node's port mapper, and a relay to each node.
   *
   * @param {Map<string, NetworkInterface>} peers By node name, without the host.
   * @returns {Promise<number>} The port of the port mapper.
   */
  async open(peers) {
    /** @type {Map<string, number>} */
    const relayPorts = new Map();
    for (const [name, peer] of peers) {
      const server = net.createServer(SOCKET_OPTIONS, (socket) => this.#relay(socket, peer));
      const relay = await listen(server);
      this.#listeners.push(relay);
      relayPorts.set(name, relay.port);
    }

    const portMapper = await startPortMapper({
      register: (registration) => {
        this.#registration = registration;
      },
      lookUp: (name) => {
        const peer = peers.get(name);
        const port = relayPorts.get(name);
        if (!peer || !port || !peer.#registration) return undefined;
        return { ...peer.#registration, port };
      },
    });
    this.#listeners.push(portMapper);
    return portMapper.port;
  }

  get isCutOff() {
    return this.#isCutOff;
  }

  /** Closes the node's connections to other nodes, and refuses new ones. */
  cutOff() {
    this.#isCutOff = true;
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Accepts connections again. */
  restore() {
    this.#isCutOff = false;
  }

  close() {
    this.cutOff();
    for (const listener of this.#listeners) listener.close();
  }

  /**
   * @param {net.Socket} incoming A connection from this interface's node.
   * @param {NetworkInterface} peer
   */
  #relay(incoming, peer) {
    if (this.#isCutOff || peer.#isCutOff || !peer.#registration) {
      incoming.destroy();
      return;
    }
    const outgoing = net.connect({ host: HOST, port: peer.#registration.port, ...SOCKET_OPTIONS });
    const getRttMs = () => Math.max(this.rttMs, peer.rttMs);
    const link = new Link({
      get roundTripMs() {
        return getRttMs();
      },
    });
    link.connect(incoming, outgoing);
    for (const socket of [incoming, outgoing]) {
      this.#track(socket);
      peer.#track(socket);
    }
  }

  /** @param {net.Socket} socket */
  #track(socket) {
    this.#sockets.add(socket);
    socket.on('close', () => this.#sockets.delete(socket));
  }
}
