// Node's connections, which are kept between requests. Browsers keep theirs themselves.
import { builtin } from '../platform/environment.js';

/** Agents of ours, by those whose options they take over. @type {WeakMap<any, any>} */
const kept = new WeakMap();

/**
 * Node's agents, which keep connections open; unused ones keep no process running. Not
 * in Nodes that do not hand out their modules this way.
 * @returns {((url: URL) => any) | undefined} by the protocol, as node-fetch wants it
 */
export function keptAgent() {
  const http = builtin('http');
  return http && (({ protocol }) => agentLike(protocol === 'https:' ? builtin('https') : http));
}

/**
 * An agent that somebody put into the place of the global one leads through a proxy,
 * for instance, and is used as it is. Of Node's own the options are taken over, such
 * as a company's certificate.
 * @param {any} module `http` or `https`
 */
function agentLike({ globalAgent, Agent }) {
  if (globalAgent.constructor !== Agent) return globalAgent;
  const { maxSockets, maxTotalSockets } = globalAgent;
  const options = { ...globalAgent.options, keepAlive: true };
  // Node reads the proxy's address (NODE_USE_ENV_PROXY) when an agent is made.
  const agent = kept.get(globalAgent) ?? failing(new Agent(options));
  kept.set(globalAgent, agent);
  // They may have been set since the last request.
  Object.assign(agent, { maxSockets, maxTotalSockets });
  Object.assign(agent.options, options);
  return agent;
}

/**
 * Closes the connections of ours that nobody uses at the moment. Where one fell silent,
 * the others most likely did too, and the next request would wait on one of them.
 * @param {string} url of the request that was given up
 */
export function closeIdle(url) {
  const module = builtin(/^https:/.test(url) ? 'https' : 'http');
  const lists = Object.values(kept.get(module?.globalAgent)?.freeSockets ?? {});
  for (const socket of lists.flat()) socket.destroy();
}

/**
 * node-fetch pipes an answer through other streams, and a pipe passes no failure
 * on: its reader would wait for ever for what a lost connection was to bring.
 * @param {any} agent
 */
function failing(agent) {
  const { addRequest } = agent;
  agent.addRequest = (/** @type {any} */ request, /** @type {any[]} */ ...rest) => {
    request.once('response', passOn);
    return addRequest.call(agent, request, ...rest);
  };
  return agent;
}

/** @param {any} stream whose failures those that it is piped into shall see */
function passOn(stream) {
  const { pipe } = stream;
  stream.pipe = (/** @type {any} */ to, /** @type {any[]} */ ...rest) => {
    stream.once('error', (/** @type {any} */ error) => to.destroy(error));
    passOn(to);
    return pipe.call(stream, to, ...rest);
  };
}
