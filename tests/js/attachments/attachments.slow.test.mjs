// Tests pulling attachments. Every leaf must get the data and content type of its own revision,
// whether or not the target already has some attachments, and without redundant downloads.

import { defineAttachmentDifferentialTests } from '../../support/suites/attachments-differential.mjs';
import { defineAttachmentPullTests } from '../../support/suites/pull-attachments.mjs';
import { fakeServer } from '../../support/server-database.mjs';

defineAttachmentPullTests(fakeServer, 'withWasm');
defineAttachmentDifferentialTests(fakeServer, ['withWasm'], { memory: 4, leveldb: 1 });
