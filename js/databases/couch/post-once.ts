// Sends a single small request through the planner, so that it waits while the server throttles.
import type { Lookup } from '../../../pkg/engine.js';
import { plannerOf } from '../../engine/planners.js';
import type { RequestBody } from '../../http/types.js';
import type { BulkGetEntry } from '../../protocol/types.js';
import { Job } from './job.js';
import type { JsonRequest, Server } from './server/server.js';

/** Sends a POST whose body is JSON, without retries. See {@link Server.requestJson}. */
export async function postOnce(
  server: Server,
  path: string,
  body: RequestBody,
  request: JsonRequest,
): Promise<Record<string, unknown>> {
  let response = {};
  const job = new Job<string>({
    server,
    settings: { kind: 'postOnce' },
    send: async (planned) => {
      response = await planned.postJson(path, body, { timeoutMs: undefined, ...request });
      planned.report(planned.items);
    },
    signal: server.client.signal,
  });
  await job.run([path]);
  return response;
}

/** Like {@link postOnce}, for an optional `_bulk_get` whose query the engine chooses. */
export async function lookUp(
  server: Server,
  lookup: Lookup,
  docs: BulkGetEntry[],
  request: JsonRequest,
): Promise<Record<string, unknown>> {
  const path = `_bulk_get?${plannerOf(server.pouch).queryOf(lookup)}`;
  return postOnce(server, path, JSON.stringify({ docs }), { ...request, isOptional: true });
}
