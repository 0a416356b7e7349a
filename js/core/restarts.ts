// The reasons for which a replication ends its attempt, and starts another one from the checkpoint.
// The app is not told of a restart, and the counters of its events continue.
import { FastSyncError } from './errors.ts';

interface RestartRule {
  message: string;
  /**
   * The next attempt may meet the same reason. So such restarts are delayed, and become a failure
   * if they keep a replication from making progress.
   */
  mayRecur: boolean;
}

const RESTART_RULES = {
  // A database is not the one that the attempt has relied on.
  restored: {
    message: 'Earlier writes seem to be lost, because of a restore or a stale replica',
    mayRecur: true,
  },
  restoreFoundByOtherDirection: { message: 'The server may have been restored', mayRecur: false },
  serverReplaced: { message: 'The server at this URL has been replaced', mayRecur: true },

  // The feed has to be read again.
  interrupted: {
    message: 'A request has failed, so the server may have been restored',
    mayRecur: true,
  },
  sequencesUnstable: {
    message: 'Another tab may have written at earlier sequences',
    mayRecur: true,
  },

  // A checkpoint cannot be written.
  checkpointOverwritten: {
    message: 'Another replication overwrote the checkpoint',
    mayRecur: true,
  },
  sinceNotStored: { message: 'The checkpoint for `since` could not be written', mayRecur: true },

  // The requests have to be sent in another way.
  routeUnusable: { message: "The plugin's own requests cannot be used", mayRecur: true },
  routeChanged: { message: 'The route has changed', mayRecur: false },
  builtinLimits: { message: 'Falling back to small, sequential requests', mayRecur: false },
  networkChanged: { message: 'The network has changed', mayRecur: false },

  requested: { message: 'An extension has asked for it', mayRecur: false },
} satisfies Record<string, RestartRule>;

export type RestartReason = keyof typeof RESTART_RULES;

/** Ends an attempt with a restart. Apps only see its code if restarts keep recurring. */
export class RestartRequiredError extends FastSyncError {
  readonly restartReason: RestartReason;
  /** See {@link RestartRule.mayRecur}. */
  readonly mayRecur: boolean;

  /**
   * @param detail - Is added to the message. Must not contain credentials.
   * @param cause - The failure that the app is told of if restarts do not help.
   */
  constructor(reason: RestartReason, detail?: string, cause?: unknown) {
    const { message, mayRecur } = RESTART_RULES[reason];
    super(detail ? `${message}: ${detail}` : message, { code: 'fast_sync_restarts', cause });
    this.restartReason = reason;
    this.mayRecur = mayRecur;
  }
}
