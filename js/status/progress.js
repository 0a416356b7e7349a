// The `progress` event: an extra one, PouchDB's own stay as they are.

/**
 * @param {any} replication that emits it
 * @param {import('../stats.js').Stats} stats
 * @returns {(phase: string) => void}
 */
export function progressOf(replication, stats) {
  /** The first changes that were dealt with: what came before was waiting. @type {{ at: number, left: number } | null} */
  let first = null;
  return (phase) => {
    const { left, total, docsWritten } = stats;
    const now = performance.now();
    if (!left) first = null;
    else if (left < Number(total)) first ??= { at: now, left };
    const speed = first && left !== null ? (first.left - left) / (now - first.at) : 0;
    replication.emit('progress', {
      phase,
      docs_written: docsWritten,
      bytes: stats.bytes,
      bytes_sent: stats.bytesSent,
      total,
      pending: left,
      rate: docsWritten / (Math.max(1_000, now - stats.began) / 1000),
      remaining:
        phase === 'complete' || left === 0 ? 0 : speed > 0 ? Number(left) / speed / 1000 : null,
    });
  };
}
