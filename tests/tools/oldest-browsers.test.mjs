// Checks that the README and the lint follow the list of the oldest supported browsers.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { ESLint } from 'eslint';
import { OLDEST_BROWSERS } from '../../scripts/lib/oldest-browsers.mjs';
import { root } from '../../scripts/lib/run.mjs';

test('the README names the oldest supported browsers', () => {
  const readme = readFileSync(join(root, 'README.md'), 'utf8');
  const sentence = readme.match(/^The oldest supported browsers .*$/m)?.[0] ?? '';
  for (const [name, version] of Object.entries(OLDEST_BROWSERS)) {
    assert.ok(sentence.includes(`${name} ${version}`), `${name} ${version}`);
  }
});

// Methods from after ES2022, such as `findLast`, are already type errors.
test('the lint rejects built-ins and Web APIs that are not known to be supported', async () => {
  const violations = [
    'Object.groupBy([1], String);',
    '[1].at(0);',
    "/(?<=a)b/.test('ab');",
    'AbortSignal.timeout(1);',
    'new AbortController().signal.throwIfAborted();',
    'new Headers().getSetCookie();',
  ];
  const filePath = join(root, 'js', 'util', 'lists.ts');

  const [{ messages }] = await new ESLint({ cwd: root }).lintText(violations.join('\n'), {
    filePath,
  });

  const rejected = messages
    .filter(({ ruleId }) => ruleId === 'baseline/use-baseline' || ruleId === 'no-restricted-syntax')
    .map(({ line }) => violations[line - 1]);
  assert.deepEqual([...new Set(rejected)], violations);
});
