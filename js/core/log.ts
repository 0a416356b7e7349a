// Writes diagnostic messages to the app's `logger`. Without that option, only warnings about the
// app's setup are written, to the console.
import type { Logger } from '../public-types.ts';
import { getNumber, getProperty, getString } from '../util/guards.ts';
import { callListener } from '../util/listeners.ts';

export class Log {
  readonly #logger: Logger | undefined;
  readonly #prefix: string;

  /** @param prefix - Starts every message. Must not contain credentials. */
  constructor(logger?: Logger, prefix = 'pouchdb-fast-sync') {
    this.#logger = logger;
    this.#prefix = prefix;
  }

  /** Returns a log that adds `label` to the prefix. */
  child(label: string): Log {
    return new Log(this.#logger, `${this.#prefix} ${label}`);
  }

  /** Logs a routine event, such as a state change or a retry. */
  debug(message: string, cause?: unknown): void {
    this.#write('debug', message, cause);
  }

  /** Logs an event that makes the replication slower or less precise, such as a fallback. */
  warn(message: string, cause?: unknown): void {
    this.#write('warn', message, cause);
  }

  /** Logs what the developer should change. Without a logger, it goes to the console. */
  warnAboutSetup(message: string): void {
    new Log(this.#logger ?? console, this.#prefix).warn(message);
  }

  /** Returns a `catch` handler for an operation that the replication can do without. */
  ignoreFailureOf(operation: string): (error: unknown) => undefined {
    return (error) => {
      this.debug(`${operation} failed; continuing without it`, error);
      return undefined;
    };
  }

  #write(level: keyof Logger, message: string, cause: unknown): void {
    const logger = this.#logger;
    if (!logger) return;
    const suffix = cause === undefined ? '' : ` (${describeError(cause)})`;
    callListener(() => logger[level](`${this.#prefix}: ${message}${suffix}`), undefined, []);
  }
}

/**
 * Describes an error without anything that may contain credentials. Errors of PouchDB and of the
 * app's `fetch` can quote a URL or an `Authorization` header, so the error object itself is never
 * logged.
 */
function describeError(error: unknown): string {
  if (typeof error === 'string') return redact(error);
  const code = getString(error, 'code');
  // The message of a network error names the host, which contains part of the password if PouchDB
  // has misparsed the URL.
  if (code === 'fast_sync_network') {
    return `${code}: ${getString(getProperty(error, 'cause'), 'code') ?? 'no response'}`;
  }
  if (code && !code.startsWith('fast_sync_')) return code;
  const status = getNumber(error, 'status');
  const message = getString(error, 'message') ?? getString(error, 'reason') ?? `status ${status}`;
  return `${code ?? getString(error, 'name') ?? 'error'}: ${redact(message)}`;
}

function redact(text: string): string {
  return text
    .replace(/[a-z]+:\/\/\S*/gi, '<url>')
    .replace(/\b(Basic|Bearer) \S+/g, '$1 <redacted>');
}
