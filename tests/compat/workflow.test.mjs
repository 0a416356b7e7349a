// Lints the GitHub Actions workflows.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { installCondaPackage } from '../../scripts/lib/conda.mjs';
import { listFiles } from '../../scripts/lib/files.mjs';
import { root } from '../../scripts/lib/run.mjs';
import { optionalTool } from './support/tools.mjs';

const { tool: installDir, skip } = await optionalTool(installCondaPackage('actionlint', '1.7'));

test('the GitHub workflows pass actionlint', { skip }, () => {
  const workflows = listFiles([join(root, '.github', 'workflows')]);
  const { status, stdout, stderr } = spawnSync(join(installDir, 'bin', 'actionlint'), workflows, {
    encoding: 'utf8',
  });
  assert.equal(status, 0, `${stdout}${stderr}`);
});
