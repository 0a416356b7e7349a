// What the parts of the driver share.

import type { Attempt } from '../../pkg/engine.js';
import type { Rows } from './rows.ts';
import type { Observer, SideTransfers, TransferContext, TransferOptions } from './types.ts';

export interface Host {
  readonly options: TransferOptions;
  readonly context: TransferContext;
  readonly sideTransfers: SideTransfers;
  readonly rows: Rows;
  /** Aborts when the attempt ends. */
  readonly signal: AbortSignal;
  /** It is empty until the attempt is confirmed. */
  observer: Observer;
  /** The sequence of a local source before its feed was read. */
  startSeq?: number;
  /** Revisions up to this local sequence may have been sent before their own rows. */
  comparesUpToSeq: number;
  /** Reports an event to the engine, unless the attempt has ended. */
  tell(report: (attempt: Attempt) => void, options?: { isProgress?: boolean }): void;
}
