// Writes the API reference, docs/api.md.
//
// Usage: npm run docs [-- --check]
//   --check  Do not write the file, but fail if it is out of date.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { generateApiReference } from './api-docs/generate.mjs';
import { writeFileIfChanged } from './lib/files.mjs';
import { CliError, root, runScript } from './lib/run.mjs';

const API_REFERENCE_FILE = join(root, 'docs', 'api.md');

await runScript(async () => {
  const { values: options } = parseArgs({ options: { check: { type: 'boolean' } } });
  const markdown = await generateApiReference();

  if (!options.check) {
    writeFileIfChanged(API_REFERENCE_FILE, markdown);
    return;
  }
  if (!existsSync(API_REFERENCE_FILE) || readFileSync(API_REFERENCE_FILE, 'utf8') !== markdown) {
    throw new CliError('docs/api.md is out of date. Run: npm run docs');
  }
});
