// Lets a browser send the CORS preflight of `_bulk_get` while other requests are on their way.
import { globals, isNodeBuild } from '../../../platform/environment.js';
import { originOf } from '../../../util/url.js';
import { lookUp } from '../post-once.js';
import type { Server } from '../server/server.js';

const OPERATION = 'Priming the preflight cache';

/**
 * Sends an empty `_bulk_get`, so that the browser has cached the preflight when the first documents
 * are requested. Does nothing if no preflight is needed.
 */
export function primePreflight(server: Server): void {
  if (isNodeBuild() || !globals.origin || originOf(server.baseUrl) === globals.origin) return;
  const response = lookUp(server, 'preflight', [], { operation: OPERATION });
  response.catch(server.log.ignoreFailureOf(OPERATION));
}
