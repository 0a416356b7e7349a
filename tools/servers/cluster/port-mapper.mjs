// A replacement for epmd, the daemon that an Erlang node asks for the ports of other nodes. See
// https://www.erlang.org/doc/apps/erts/erl_dist_protocol.html#epmd-protocol
import { randomInt } from 'node:crypto';
import net from 'node:net';
import { listen } from '../listen.mjs';

const ALIVE2_REQ = 120;
const ALIVE2_RESP = 121;
const PORT_PLEASE2_REQ = 122;
const PORT2_RESP = 119;

const RESULT_OK = 0;
const RESULT_ERROR = 1;

/** A request starts with its length, and a registration with its port. Both have this size. */
const UINT16_BYTES = 2;

/**
 * @typedef {object} Registration
 * @property {number} port Where the node accepts connections from other nodes.
 * @property {Buffer} details The node's type, protocol versions and name, as it sent them.
 */

/**
 * @typedef {object} Registry
 * @property {(registration: Registration) => void} register Called when the node starts.
 * @property {(name: string) => Registration | undefined} lookUp `name` does not include the host.
 */

/**
 * Starts a port mapper for one node, which finds it through the variable `ERL_EPMD_PORT`.
 *
 * @param {Registry} registry
 */
export function startPortMapper(registry) {
  const server = net.createServer((socket) => {
    // A request has a few dozen bytes, so on loopback it arrives in one chunk.
    socket.once('data', (/** @type {Buffer} */ packet) => {
      const type = packet[UINT16_BYTES];
      const body = packet.subarray(UINT16_BYTES + 1);
      if (type === ALIVE2_REQ) {
        registry.register({ port: body.readUInt16BE(), details: body.subarray(UINT16_BYTES) });
        // The connection stays open for as long as the node runs.
        socket.write(encodeRegistered());
      } else if (type === PORT_PLEASE2_REQ) {
        socket.end(encodeLookUpResult(registry.lookUp(body.toString())));
      } else {
        socket.destroy();
      }
    });
  });
  return listen(server);
}

function encodeRegistered() {
  // This number tells a node's processes from those that it had before a restart.
  const creation = randomInt(1, 2 ** 16);
  return Uint8Array.of(ALIVE2_RESP, RESULT_OK, ...encodeUint16(creation));
}

/** @param {Registration | undefined} registration */
function encodeLookUpResult(registration) {
  if (!registration) return Uint8Array.of(PORT2_RESP, RESULT_ERROR);
  const { port, details } = registration;
  return Uint8Array.of(PORT2_RESP, RESULT_OK, ...encodeUint16(port), ...details);
}

/**
 * @param {number} value
 * @returns {number[]} Two bytes, in big-endian order.
 */
function encodeUint16(value) {
  return [value >> 8, value & 0xff];
}
