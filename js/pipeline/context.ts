// What the stages of a pipeline have in common.
import type { TransferSettings } from '../database/transfer.js';
import type { FetcherContext } from '../download/types.js';

/** One direction of a replication. It is the same for all attempts. */
export type TransferContext = FetcherContext & TransferSettings;
