// The extensions that every replication gets. They get each event in this order.
import { advice } from '../extensions/advice/index.ts';
import { pending } from '../extensions/pending/index.ts';
import { status } from '../extensions/status/index.ts';
import { tabs } from '../extensions/tabs/index.ts';
import { verification } from '../extensions/verify/index.ts';
import type { Extension } from '../replication/extension.ts';

/** The status shows what `pending` has recorded, so it needs that one, and comes after it. */
export const EXTENSIONS: Extension[] = [pending, tabs, status, advice, verification];
