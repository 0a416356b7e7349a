// Tests that each claim in the tables of docs/known-issues.md names test files that exist.

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { root } from '../../scripts/lib/run.mjs';

const HEADER_ROW_PATTERN = /^\|( Problem |---)\|/;
const TEST_REFERENCE_PATTERN = /^`(tests\/.+\.test\.mjs)`$/;

test('each row of docs/known-issues.md names test files that exist', () => {
  const lines = readFileSync(join(root, 'docs/known-issues.md'), 'utf8').split('\n');
  const rows = lines.filter((line) => line.startsWith('|') && !HEADER_ROW_PATTERN.test(line));
  assert.ok(rows.length > 0, 'the page should have tables');

  for (const row of rows) {
    const lastCell = row.split('|').at(-2);
    for (const reference of lastCell.split(',')) {
      const path = TEST_REFERENCE_PATTERN.exec(reference.trim())?.[1];
      assert.ok(path, `the last cell should list test files: ${row}`);
      assert.ok(existsSync(join(root, path)), `${path} does not exist`);
    }
  }
});
