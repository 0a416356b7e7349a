import { describe } from 'node:test';
import { attachmentDifferentialTests } from '../shared/attachments-differential.mjs';
import { attachmentPullTests } from '../shared/attachments.mjs';
import { attachmentPushTests } from '../shared/push-attachments.mjs';
import { MODES, server } from './support/server.mjs';

for (const mode of MODES) describe(mode, () => attachmentPullTests(server, mode));
attachmentDifferentialTests(server, MODES, { memory: 3, leveldb: 1 });
attachmentPushTests(server, MODES, [9]);
