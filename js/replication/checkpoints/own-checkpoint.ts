// Remembers the last checkpoint that a filtered replication has read or written.
//
// Filters with the same source text share their checkpoint documents, even if a closure or the user
// makes them select other changes. A new attempt therefore does not start after its own checkpoint.
import { type CheckpointDoc, findSession, isEarlier } from '../../protocol/checkpoint.ts';
import type { Seq } from '../../protocol/types.ts';

/** Lives as long as the replication, across its attempts. */
export class OwnCheckpoint {
  #sessionId: string | undefined;
  #seq: Seq | undefined;

  record(sessionId: string | undefined, seq: Seq | undefined): void {
    this.#sessionId = sessionId;
    this.#seq = seq;
  }

  /** Call this if the checkpoint has turned out to be that of another replication ID. */
  forget(): void {
    this.record(undefined, undefined);
  }

  /**
   * Returns the recorded sequence if it is earlier than `sharedSeq`, and every document confirms it.
   * Without that confirmation, it may be from before a restore.
   */
  findEarlierSeq(sharedSeq: Seq, docs: (CheckpointDoc | undefined)[]): Seq | undefined {
    const position = { last_seq: this.#seq };
    const confirms = (doc: CheckpointDoc | undefined) => {
      const entry = this.#sessionId && findSession(doc, this.#sessionId);
      return entry && !isEarlier(entry, position);
    };
    const isValid = this.#seq === 0 || docs.every(confirms);
    return isValid && isEarlier(position, { last_seq: sharedSeq }) ? this.#seq : undefined;
  }
}
