// Adds `fastSync.verify()` to a replication, and remembers its setup for the exported `verify()`.
import { normalizeOptions } from '../../pouchdb-internals/replication-options.ts';
import { UNFILTERED_SCOPE } from '../../protocol/scope.ts';
import type { VerifyResult } from '../../public-types.ts';
import type { Call, CallDirection, Extension } from '../../replication/extension.ts';
import { assertValid } from '../pending/find-pending.ts';
import { compareDatabases } from './comparison.ts';
import { assertMayRepair, assertVerifyOptions } from './options.ts';
import type { DirectionPlan } from './plans.ts';
import { type Direction, filterOf, rememberSetup, storeSetup } from './sync-setups.ts';

export const verification: Extension = {
  describe(call) {
    for (const direction of call.directions) remember(call, direction);
    return { verify: (options: unknown = {}) => verifyCall(call, options) };
  },
  attach({ call, direction, pair }) {
    if (!pair) return undefined;
    const update = () => {
      const key = remember(call, direction, { isRunning: true });
      if (key) void storeSetup(pair.local, key);
    };
    update();
    // The app may add a wrapper at any time.
    return { writing: update };
  },
};

function remember(
  { directions, pluginOptions }: Call,
  direction: CallDirection,
  { isRunning = false } = {},
) {
  const { transparentFetch } = pluginOptions;
  return rememberSetup({
    ...direction,
    isSync: directions.length > 1,
    transparentFetch,
    isRunning,
  });
}

async function verifyCall(call: Call, options: unknown): Promise<VerifyResult> {
  const [{ source, target }] = call.directions;
  const [db, remote] = target._remote ? [source, target] : [target, source];
  if (!remote._remote) throw new TypeError('verify: the replication needs a remote database');
  assertVerifyOptions(options);
  assertMayRepair(db, options);
  const { repair = false, signal, onProgress } = options;
  const requested = normalizeOptions(options);

  const plan = (name: Direction): DirectionPlan => {
    assertValid('verify', requested[name]);
    const { doc_ids: ids, ...others } = requested[name];
    if (filterOf(others) !== UNFILTERED_SCOPE)
      throw new TypeError('verify: the replication has its own filter, so only pass "doc_ids"');
    const own = call.directions.find(
      (direction) => (direction.source === db) === (name === 'push'),
    );
    return { options: own?.options ?? {}, ids, repair: repair && own !== undefined };
  };
  const plans = { push: plan('push'), pull: plan('pull') };
  const { pluginOptions } = call;
  return compareDatabases({ db, remote, pluginOptions, plans, signal, onProgress });
}
