// The extensions that every replication gets. Their hooks run in this order.
import { advice } from '../extensions/advice/index.js';
import { compression } from '../extensions/compression/index.js';
import { first } from '../extensions/first/index.js';
import { pending } from '../extensions/pending/index.js';
import { status } from '../extensions/status/index.js';
import { tabs } from '../extensions/tabs/index.js';
import { verification } from '../extensions/verify/index.js';
import type { Extension } from '../replication/extension.js';

/** The status shows what `pending` has recorded, so it needs that one, and comes after it. */
export const EXTENSIONS: Extension[] = [
  pending,
  tabs,
  status,
  first,
  compression,
  advice,
  verification,
];
