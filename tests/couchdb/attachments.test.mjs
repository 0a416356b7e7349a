import { describe } from 'node:test';
import { attachmentDifferentialTests } from '../support/suites/attachments-differential.mjs';
import { attachmentPullTests } from '../support/suites/pull-attachments.mjs';
import { attachmentPushTests } from '../support/suites/push-attachments.mjs';
import { MODES, server } from './support/server.mjs';

for (const mode of MODES) describe(mode, () => attachmentPullTests(server, mode));
attachmentDifferentialTests(server, MODES, { memory: 3, leveldb: 1 });
attachmentPushTests(server, MODES, [9]);
