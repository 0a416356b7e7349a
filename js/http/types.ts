// Requests and responses as they pass between PouchDB's HTTP adapter, the plugin and `fetch`.

import type { RequestContext } from '../core/errors.ts';
import type { BinaryData, Bytes } from '../platform/binary.ts';
import type { Deadline } from './deadline.ts';
import type { EarlyResults } from './results-parser.ts';

/** JSON, as text or gzipped. */
export type RequestBody = string | Bytes;

/** The plugin's settings for one request. They are removed before the request is sent. */
export interface RequestSettings {
  /** What the request is for, such as `Fetching documents`. Used in error messages. */
  operation?: string;
  /** The URL to name in error messages. Defaults to the URL of the request. */
  reportedUrl?: string;
  /** Headers that replace the adapter's headers. */
  headers?: Record<string, string>;
  /** The idle timeout of a request without a `deadline`. Defaults to the `stallTimeout` option. */
  timeoutMs?: number;
  /** That of a caller who reads and counts the body while it arrives. Otherwise it is buffered. */
  deadline?: Deadline;
  /** The replication can continue without this request, so its failure is not an outage. */
  isOptional?: boolean;
  /** The request tests a connection, so it waits for no other, and `timeoutMs` always applies. */
  isConnectionProbe?: boolean;
  /** The request downloads attachments, so later ones may be queued behind it. See deadline.ts. */
  isAttachment?: boolean;
  /** The request writes documents. */
  isUpload?: boolean;
  /** Sends the request if the platform's own `fetch` would. The engine calls that itself. */
  callNativeFetch?: NativeFetch;
  /** For a request without a `deadline`: receives `results` while they arrive. See `streamText`. */
  earlyResults?: EarlyResults;
}

/** The second argument of `fetch`. `headers` is an instance of the class that PouchDB uses. */
export interface FetchInit {
  method?: string;
  headers: Headers;
  body?: RequestBody;
  credentials?: RequestCredentials;
  cache?: RequestCache;
  signal?: AbortSignal;
  /** Selects the connection pool in node-fetch. */
  agent?: (url: URL) => unknown;
}

/** What the adapter passes to its `fetch`. The adapter passes unknown properties through. */
export interface AdapterInit extends Omit<FetchInit, 'signal'> {
  settings?: RequestSettings;
}

/** A request on its way through the steps of the client. */
export interface ClientInit extends FetchInit {
  signal: AbortSignal;
  settings: RequestSettings;
  deadline: Deadline;
  context: RequestContext;
}

export type Send = (url: string, init: ClientInit) => Promise<HttpResponse>;

/**
 * The part of `Response` that can be relied on. PouchDB only needs `ok`, `status` and `json()`, so
 * the app's `fetch` may return no more than that. node-fetch lacks other members.
 */
export interface HttpResponse {
  readonly ok: boolean;
  readonly status: number;
  readonly url?: string;
  readonly type?: string;
  readonly headers?: { get?(name: string): string | null };
  /** A web stream, a Node stream, or absent. */
  readonly body?: unknown;
  json(): Promise<unknown>;
  text?(): Promise<string>;
  blob?(): Promise<BinaryData>;
  arrayBuffer?(): Promise<ArrayBuffer | Bytes>;
  /** Only in node-fetch. */
  buffer?(): Promise<BinaryData>;
}

export type Fetch = (url: string, init: FetchInit) => Promise<HttpResponse>;

export const ACCEPT_JSON = { accept: 'application/json' } as const;

export const JSON_HEADERS = { ...ACCEPT_JSON, 'content-type': 'application/json' } as const;

export function getHeader(response: HttpResponse, name: string): string | undefined {
  return response.headers?.get?.(name) ?? undefined;
}

/** Whether the value of a `Content-Type` header stands for HTML. */
export function isHtml(contentType: string | undefined): boolean {
  return /^text\/html/i.test(contentType ?? '');
}

/** Creates headers of the same class as `template`. Node loads its own `Headers` slowly. */
export function createHeadersLike(template: Headers, entries: [string, string][]): Headers {
  const { constructor }: { constructor: unknown } = template;
  if (!isHeadersClass(constructor)) return new Headers(entries);
  return new constructor(entries);
}

function isHeadersClass(value: unknown): value is typeof Headers {
  return typeof value === 'function';
}

/** Sends a GET or a POST with the user's cookies, and with `headers` in place of those of `init`. */
export type NativeFetch = (
  url: string,
  init: FetchInit & { signal: AbortSignal },
  headers: Headers,
) => Promise<Response>;
