// Compares the leaves of two servers. The first takes the place of the local database in the result.

import type { Database } from '../../databases/database.ts';
import { isPlainRemote } from '../../databases/open.ts';
import type { VerifyOptions, VerifyResult } from '../../public-types.ts';
import { standaloneContextOf, startTransfer } from '../../transfer/transfer.ts';
import type { TransferContext } from '../../transfer/types.ts';
import { callListener } from '../../util/listeners.ts';
import { type DirectionPlans, selectionOf } from './plans.ts';

interface Params
  extends
    Pick<VerifyOptions, 'onProgress'>,
    Pick<TransferContext, 'pluginOptions' | 'stats' | 'log'> {
  plans: DirectionPlans;
  signal: AbortSignal;
}

export async function compareServers(
  [first, second]: [Database, Database],
  params: Params,
): Promise<VerifyResult> {
  return {
    missingOnLocal: await findMissingIds(second, first, 'pull', params),
    missingOnRemote: await findMissingIds(first, second, 'push', params),
    possiblyPurged: [],
    differentAttachments: [],
  };
}

async function findMissingIds(
  source: Database,
  target: Database,
  direction: 'push' | 'pull',
  params: Params,
): Promise<string[]> {
  const { plans, pluginOptions, stats, log, onProgress, signal } = params;
  const { options, ids } = selectionOf(plans[direction]);
  const missing = new Set<string>();
  let checked = 0;
  await startTransfer({
    context: standaloneContextOf(source, target, { options, pluginOptions, stats, log }),
    task: 'compare',
    selectRow: ({ id }) => ids?.has(id) ?? true,
    care: isPlainRemote(source) ? 'always' : 'none',
    signal,
  }).run({
    compared({ changes, pending }, diff) {
      for (const { id } of diff.missing.list()) missing.add(id);
      checked += changes.length;
      const progress = { direction, checked, pending, missing: missing.size };
      if (onProgress && !signal.aborted) callListener(onProgress, undefined, [progress]);
    },
  });
  return Array.from(missing).sort();
}
