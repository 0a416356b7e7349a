// Runs the shared attachment tests against a real CouchDB.

import { describe } from 'node:test';
import { defineAttachmentDifferentialTests } from '../support/suites/attachments-differential.mjs';
import { defineAttachmentPullTests } from '../support/suites/pull-attachments.mjs';
import { defineAttachmentPushTests } from '../support/suites/push-attachments.mjs';
import { defineAttachmentStubTests } from '../support/suites/push-stubs.mjs';
import { PLUGIN_MODES, server } from './support/server.mjs';

for (const mode of PLUGIN_MODES) describe(mode, () => defineAttachmentPullTests(server, mode));
defineAttachmentDifferentialTests(server, PLUGIN_MODES, { memory: 3, leveldb: 1 });
defineAttachmentPushTests(server, PLUGIN_MODES, [9]);
describe('stubs', () => defineAttachmentStubTests(server));
