// Keep-alive connections in Node. Without an agent, PouchDB's `fetch` opens one for each request.
import type { Agent, AgentOptions, ClientRequest, IncomingMessage } from 'node:http';
import type { Duplex, Readable } from 'node:stream';
import { getNodeModule } from '../platform/environment.ts';
import { getProperty } from '../util/guards.ts';
import { isConnectingAgent, SpareConnections } from './spare-connections.ts';

/** An agent with the members that Node does not document, or that are replaced here. */
interface NodeAgent extends Agent {
  options?: AgentOptions;
  addRequest?: (request: ClientRequest, ...rest: unknown[]) => unknown;
  reuseSocket: (socket: Duplex, request: ClientRequest) => void;
}

/** The `http` or `https` module. */
interface HttpModule {
  globalAgent: NodeAgent;
  Agent: new (options: AgentOptions) => NodeAgent;
}

/** The plugin's agents, by the global agent whose options they copy. */
const keepAliveAgents = new WeakMap<Agent, NodeAgent>();

const sparesByAgent = new WeakMap<Agent, SpareConnections>();

/**
 * Returns a value for node-fetch's `agent` option that reuses connections. Idle connections do not
 * keep the process alive. Returns `undefined` before Node 20.16, and on other platforms.
 */
export function getAgentSelector(): ((url: URL) => Agent | undefined) | undefined {
  if (!getNodeModule('http')) return undefined;
  return ({ protocol }) => {
    const httpModule = getHttpModule(protocol);
    return httpModule && withResponseErrors(getKeepAliveAgent(httpModule));
  };
}

/** Prepares connections for parallel requests, unless the app has a proxy or a limit for them. */
export function expectParallelRequests(url: string): void {
  const httpModule = getHttpModule(url);
  const agent = httpModule && getKeepAliveAgent(httpModule);
  if (!agent || Math.min(agent.maxSockets, agent.maxTotalSockets) < Infinity) return;
  if (getProperty(agent.options, 'proxyEnv') || !URL.canParse(url)) return;
  sparesByAgent.get(agent)?.expect(new URL(url).hostname);
}

/** Closes the plugin's idle connections for the protocol of `url`. */
export function closeIdleConnections(url: string): void {
  const httpModule = getHttpModule(url);
  const agent = httpModule && keepAliveAgents.get(httpModule.globalAgent);
  const idleSockets = Object.values(agent?.freeSockets ?? {}).flat();
  for (const socket of idleSockets) socket?.destroy();
  if (agent) sparesByAgent.get(agent)?.close();
}

function getHttpModule(url: string): HttpModule | undefined {
  return url.startsWith('https:') ? getNodeModule('https') : getNodeModule('http');
}

/**
 * Returns an agent with the options of the global one, such as custom certificates. If the app has
 * replaced the global agent, for example to use a proxy, that agent is returned instead.
 */
function getKeepAliveAgent({ globalAgent, Agent }: HttpModule): NodeAgent {
  if (globalAgent.constructor !== Agent) return globalAgent;
  const options = { ...globalAgent.options, keepAlive: true };
  let agent = keepAliveAgents.get(globalAgent);
  if (!agent) {
    // Node reads the proxy settings (NODE_USE_ENV_PROXY) from the constructor's options.
    agent = new Agent(options);
    preventImplicitRetries(agent);
    const prototype = Reflect.getPrototypeOf(agent);
    if (isConnectingAgent(agent) && isConnectingAgent(prototype))
      sparesByAgent.set(agent, new SpareConnections(agent, prototype));
    keepAliveAgents.set(globalAgent, agent);
  }
  // The app may have changed these since the last request.
  agent.maxSockets = globalAgent.maxSockets;
  agent.maxTotalSockets = globalAgent.maxTotalSockets;
  if (agent.options) Object.assign(agent.options, options);
  return agent;
}

/**
 * Unlike Node, Deno sends a request again if its reused connection closes before the response, even
 * if it was aborted (denoland/deno#36786). An upload would be repeated after `cancel()`, and a long
 * poll would keep the process alive.
 */
function preventImplicitRetries(agent: NodeAgent): void {
  const { reuseSocket } = agent;
  agent.reuseSocket = (socket, request) => {
    reuseSocket.call(agent, socket, request);
    request.reusedSocket = false;
  };
}

/** Returns a view of `agent` that applies {@link useNodeErrors}. The app's agent stays unchanged. */
function withResponseErrors(agent: NodeAgent): Agent {
  const addRequest: NodeAgent['addRequest'] = (request, ...rest) => {
    request.once('response', useNodeErrors);
    return agent.addRequest?.(request, ...rest);
  };
  return new Proxy(agent, {
    get: (target, name): unknown =>
      name === 'addRequest' ? addRequest : Reflect.get(target, name),
  });
}

/** Makes a body fail if and only if Node reports that it broke off. Runs before node-fetch 2. */
function useNodeErrors(response: IncomingMessage): void {
  // With this header, node-fetch takes any `data` listener on the socket for a premature close. But
  // Node 24.17.0 and 26.3.1 add one to a socket that is kept alive (nodejs/node#63989).
  delete response.headers['transfer-encoding'];
  forwardErrorsThroughPipes(response);
}

/**
 * node-fetch pipes a response through other streams, and `pipe` does not forward errors. If the
 * connection broke, the reader of the body would wait forever.
 */
function forwardErrorsThroughPipes(stream: Readable): void {
  const pipe = stream.pipe.bind(stream);
  stream.pipe = (destination, options) => {
    if (isReadable(destination)) {
      stream.once('error', (error) => destination.destroy(error));
      forwardErrorsThroughPipes(destination);
    }
    return pipe(destination, options);
  };
}

function isReadable(stream: object): stream is Readable {
  return 'pipe' in stream && 'destroy' in stream;
}
