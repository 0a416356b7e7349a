// Writes the reports in docs/api-reports/, which show changes to the published types in a review.
//
// Usage: npm run api-report [-- --check]
//   --check  Do not write the files, but fail if one is out of date.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { createApiReport } from './lib/api-report.mjs';
import { build } from './lib/build.mjs';
import { writeFileIfChanged } from './lib/files.mjs';
import { CliError, root, runScript } from './lib/run.mjs';

const PACKAGES = [
  { dir: '.', types: 'dist/index.d.ts', report: 'docs/api-reports/pouchdb-fast-sync.api.md' },
  {
    dir: 'tools/doctor',
    types: 'tools/doctor/index.d.ts',
    report: 'docs/api-reports/pouchdb-doctor.api.md',
  },
];

await runScript(async () => {
  const { values: options } = parseArgs({ options: { check: { type: 'boolean' } } });
  await build();

  for (const { dir, types, report } of PACKAGES) {
    const markdown = createApiReport(join(root, dir), join(root, types));
    const reportFile = join(root, report);
    if (!options.check) {
      writeFileIfChanged(reportFile, markdown);
    } else if (!existsSync(reportFile) || readFileSync(reportFile, 'utf8') !== markdown) {
      throw new CliError(`${report} is out of date. Run: npm run api-report`);
    }
  }
});
