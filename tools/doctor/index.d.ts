/// <reference types="pouchdb-core" />

/**
 * Finds out why a sync is slow: what slows a first sync down, the most important cause first, and how long one takes.
 * It sends about fifty requests, at most eight at once, and only reads from the server.
 *
 * @param db a remote database. Its own `fetch` is used, so its credentials and headers apply. As always with PouchDB,
 *   a missing database is created unless you set `skip_setup: true`
 * @param options all of them are optional
 * @returns the result; after an abort, or after two minutes, what is known by then
 * @throws a {@link DiagnosisError} if the database cannot be read or the filter is unknown; its message can be shown to users
 * @example
 * const { summary, findings, prediction } = await diagnose(new PouchDB(url, { skip_setup: true }));
 */
export function diagnose(db: PouchDB.Database<any>, options?: DiagnoseOptions): Promise<Diagnosis>;

/** The options of {@link diagnose}. */
export interface DiagnoseOptions {
  /**
   * A new local database in which to measure writes, with the adapter that your app uses. About a thousand documents are
   * written to it; destroy it afterwards. Without it, local writes are assumed to take a typical time.
   */
  scratch?: PouchDB.Database<any> | undefined;
  /** Stops the diagnosis, which then returns what is known so far. */
  signal?: AbortSignal | undefined;
  /** Called before each step. */
  progress?: ((progress: { step: number; steps: number; doing: string }) => void) | undefined;
  /** The name of the filter that the slow replication uses. */
  filter?: string | undefined;
  /** The parameters of that filter. */
  query_params?: Record<string, any> | undefined;
  /** The selector that the slow replication uses. */
  selector?: Record<string, any> | undefined;
}

/** The result of {@link diagnose}. */
export interface Diagnosis {
  /** The URL of the database, without its password. */
  url: string;
  /** One sentence: the most important finding, or that nothing stands out. */
  summary: string;
  /** The most important first; empty if nothing stands out. */
  findings: Finding[];
  /**
   * How many seconds a first sync takes with PouchDB alone (`builtin`), with `batch_size: 1000` (`tuned`) and with
   * pouchdb-fast-sync (`plugin`). `null` if the diagnosis was stopped before it had fetched documents.
   */
  prediction: { builtin: number; tuned: number; plugin: number } | null;
  /** All measurements, for people to read. The fields may change in any version. */
  figures: Record<string, any>;
  /** The number of requests sent. */
  requests: number;
  /** Steps that failed or were not reached, with the reason. */
  skipped: string[];
}

/** Something that slows a sync down. */
export interface Finding {
  /** Stable: `nodes`, `tombstones`, `histories`, `conflicts`, `filter`, `feed`, `limit`, `single`, `connections`, `distance`, `bandwidth`, `server`, `local`, `attachments`. */
  id: string;
  /** The share of a first sync's time that would be saved without it, from 0 to 1. */
  share: number;
  /** What was found, with figures. */
  text: string;
  /** What to do about it. */
  advice: string;
}

/** The error that {@link diagnose} throws. */
export interface DiagnosisError extends Error {
  code: 'unreachable' | 'unauthorized' | 'forbidden' | 'not_found' | 'not_couchdb' | 'filter';
  /** The HTTP status, or 0 if there was no answer. */
  status: number;
}
