// Finds out whether a failure is that of the whole server, with one small request.
import type { Log } from '../../../core/log.js';
import { readText, responseError } from '../../../http/body.js';
import type { OutageDetector } from '../../../http/outage-detector.js';
import { documentPath } from '../../../protocol/paths.js';
import { createChildController } from '../../../util/async.js';
import type { MetadataRequests } from './metadata-requests.js';

export type ProbeResult = 'responding' | 'refusing' | 'down';

export interface HealthProbeOptions {
  baseUrl: string;
  /** The adapter's option `skip_setup`. */
  skipsSetup: boolean;
  requests: MetadataRequests;
  outages: OutageDetector;
  log: Log;
}

export class HealthProbe {
  readonly #options: HealthProbeOptions;
  /** The database once `GET /db` has worked. Until then a checkpoint, which PouchDB reads too. */
  #url: string | undefined;
  /** Shared by requests that fail at the same time. */
  #runningProbe: Promise<ProbeResult> | undefined;

  constructor(options: HealthProbeOptions) {
    this.#options = options;
  }

  /** Call this when `GET /db` has worked. */
  recordInfo(): void {
    this.#url = this.#options.baseUrl;
  }

  /** Call this when a checkpoint is read. */
  recordCheckpointId(id: string): void {
    this.#url ??= this.#options.baseUrl + documentPath(id);
  }

  /** Sends one small request, which concurrent callers share. Never rejects. */
  probe(): Promise<ProbeResult> {
    return this.#join().catch((error: unknown) => {
      this.#options.log.debug('The server does not respond', error);
      return 'down';
    });
  }

  /** Sends one small request, and returns false if the server is down or {@link isRefusing}. */
  async isResponding(): Promise<boolean> {
    return (await this.probe()) === 'responding';
  }

  /** Whether a small request without documents gets a 4xx status, as after a token has expired. */
  async isRefusing(): Promise<boolean> {
    return this.#canDetectRefusal && (await this.probe()) === 'refusing';
  }

  /** Settles like `download`, unless the server is found to be down before the signal aborts. */
  async rejectOnOutage<T>(download: Promise<T>, signal: AbortSignal): Promise<T> {
    const controller = createChildController(signal);
    try {
      const watching = this.#options.outages.watch(() => this.#join(), controller.signal);
      return await Promise.race([download, watching.then(() => download)]);
    } finally {
      controller.abort();
    }
  }

  /** With `skip_setup`, a gateway may forbid `GET /db`, and still accept documents. */
  get #canDetectRefusal(): boolean {
    return this.#url !== undefined || !this.#options.skipsSetup;
  }

  /** @throws if the server is down. */
  #join(): Promise<ProbeResult> {
    this.#runningProbe ??= this.#send().finally(() => {
      this.#runningProbe = undefined;
    });
    return this.#runningProbe;
  }

  async #send(): Promise<ProbeResult> {
    const { baseUrl, requests } = this.#options;
    const url = this.#url ?? baseUrl;
    const operation = 'Checking the server';
    const response = await requests.get(url, { operation, isOptional: true });
    const { status } = response;
    if (status >= 500) throw responseError(response, await readText(response), { operation, url });
    const isAbsentCheckpoint = status === 404 && url !== baseUrl;
    // A rate limit lets other requests pass.
    const isRefusal = status >= 400 && status !== 429 && !isAbsentCheckpoint;
    return isRefusal && this.#canDetectRefusal ? 'refusing' : 'responding';
  }
}
