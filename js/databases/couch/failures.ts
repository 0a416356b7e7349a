// Describes a failed request to the engine, which decides what follows.

import type { HostFailure } from '../../../pkg/engine.js';
import { hasPluginCode, hasStatus, InvalidPartError, isWrongPassword } from '../../core/errors.ts';
import { RestartRequiredError } from '../../core/restarts.ts';
import { MIN_WORK_DELAY_MS } from '../../http/backoff.ts';
import { classifyError, isPermanent, responseStatusOf } from '../../http/error-classes.ts';
import type { RequestFailures, RequestKind } from '../../http/request-failures.ts';
import { retryAfterOf } from '../../http/retry-after.ts';
import { ResponseTooLargeError } from '../../http/size-limits.ts';
import { getProperty } from '../../util/guards.ts';
import type { Server } from './server/server.ts';

/** Marks an error after which no other request would help, such as that of the app's wrapper. */
export class FinalError extends Error {
  constructor(cause: unknown) {
    super('The request must not be repeated', { cause });
  }
}

export function unwrapFinal(error: unknown): unknown {
  return error instanceof FinalError ? error.cause : error;
}

/** A password must not be sent again, because CouchDB locks the account after repeated failures. */
export function isFinal(error: unknown): boolean {
  const classes = [FinalError, RestartRequiredError, ResponseTooLargeError];
  return isWrongPassword(error) || classes.some((errorClass) => error instanceof errorClass);
}

export interface FailedRequest {
  /** `undefined` for a call of a local database. */
  server: Pick<Server, 'transport' | 'usesPassword'> | undefined;
  kind: RequestKind;
  failures: RequestFailures | undefined;
  keptBytes?: number;
  /** Treat a proxy's 403 as throttling. Some proxies use it to limit parallel connections. */
  competesWithUploads?: boolean | undefined;
}

export function describeFailure(error: unknown, request: FailedRequest): HostFailure {
  const { kind, failures, keptBytes = 0 } = request;
  const hasNextAttempt = failures?.retries ?? false;
  const isLasting = hasNextAttempt && failures?.isLasting(kind);
  return {
    errorClass: classify(error, request),
    status: responseStatusOf(error),
    retryAfterMs: retryAfterOf(error),
    isFromApp: !hasPluginCode(error),
    keptBytes,
    hasNextAttempt,
    // The engine's steps are few, and the app's `back_off_function` applies after the last one.
    backoffMs: isLasting ? MIN_WORK_DELAY_MS : undefined,
  };
}

function classify(
  error: unknown,
  { server, kind, competesWithUploads }: FailedRequest,
): HostFailure['errorClass'] {
  if (isFinal(error)) return 'fatal';
  if (!server) return kind !== 'diff' && mayConcernOneDocument(error) ? 'rejected' : 'fatal';
  if (error instanceof InvalidPartError) return 'invalidPart';
  const isRead = kind !== 'upload' && kind !== 'checkpointWrite';
  const mayRenewToken = server.transport.usesAppFetch && !server.usesPassword;
  if (hasStatus(error, 401) && hasPluginCode(error) && isRead && mayRenewToken)
    return 'expiredToken';
  const errorClass = classifyError(error);
  const mayBeConnectionLimit = errorClass === 'rejected' && hasStatus(error, 403);
  return competesWithUploads && mayBeConnectionLimit ? 'throttled' : errorClass;
}

/** A local error without a status or a code is an exception of the app, which PouchDB reports at once. */
function mayConcernOneDocument(error: unknown): boolean {
  return Boolean(getProperty(error, 'status') ?? getProperty(error, 'code')) && !isPermanent(error);
}
