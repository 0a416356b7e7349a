/// <reference types="pouchdb-core" />

/**
 * Finds out what slows down the first sync of a remote database, and predicts how long it takes.
 * Sends about fifty read-only requests, at most eight at a time.
 *
 * @param db - A remote database. Its `fetch` is used, so its credentials and headers apply. As
 *   always with PouchDB, a missing database is created unless you set `skip_setup: true`.
 * @returns The diagnosis. If it is aborted or takes more than two minutes, the result is based on
 *   the measurements made so far.
 * @throws A {@link DiagnosisError} if the database cannot be read or the server rejects the
 *   filter. Its message is suitable for end users.
 * @example
 * const db = new PouchDB(url, { skip_setup: true });
 * const { summary, findings, prediction } = await diagnose(db);
 */
export function diagnose(db: PouchDB.Database<any>, options?: DiagnoseOptions): Promise<Diagnosis>;

/** The options of {@link diagnose}. */
export interface DiagnoseOptions {
  /**
   * A new local database for measuring write speed. Use the same adapter as your app. About a
   * thousand documents are written to it, so destroy it afterwards. If omitted, a typical write
   * speed is assumed.
   */
  scratch?: PouchDB.Database<any> | undefined;
  /** Stops the diagnosis, which then returns a partial result. */
  signal?: AbortSignal | undefined;
  /** Called before each step. `doing` names what the step measures, such as "the network". */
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
  /** The URL of the database, without credentials. */
  url: string;
  /** The text of the most important finding, or a sentence saying that there is none. */
  summary: string;
  /** The problems found, most important first. */
  findings: Finding[];
  /**
   * Predicted duration of a first sync, in seconds: with PouchDB's built-in replicator (`builtin`),
   * with `batch_size: 1000` (`tuned`) and with pouchdb-fast-sync (`plugin`). `null` if no documents
   * were fetched, for example because the diagnosis was stopped early.
   */
  prediction: { builtin: number; tuned: number; plugin: number } | null;
  /** The raw measurements, for debugging. The fields may change in any version. */
  figures: Record<string, any>;
  /** The number of requests sent. */
  requests: number;
  /** The steps that failed or were interrupted, each with the reason. */
  skipped: string[];
}

/** A problem that slows down a sync. */
export interface Finding {
  /**
   * A stable identifier: `nodes`, `balancer`, `tombstones`, `histories`, `conflicts`, `filter`,
   * `feed`, `limit`, `single`, `connections`, `distance`, `bandwidth`, `server`, `local` or
   * `attachments`.
   */
  id: string;
  /** The fraction of a first sync's time that fixing the problem would save, from 0 to 1. */
  share: number;
  /** A description of the problem, with the measured values. */
  text: string;
  /** How to fix it. */
  advice: string;
}

/** The error that {@link diagnose} throws. */
export interface DiagnosisError extends Error {
  /** `locked` means that CouchDB refuses the user for a while, after too many failed logins. */
  code:
    | 'unreachable'
    | 'unauthorized'
    | 'locked'
    | 'forbidden'
    | 'not_found'
    | 'not_couchdb'
    | 'filter';
  /** The HTTP status, or 0 if there was no response. */
  status: number;
}
