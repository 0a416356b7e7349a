// Checks the dependencies that reach users for known vulnerabilities. It needs the internet and
// micromamba, so it is not part of .ci/run.
//
// Usage: npm run audit
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { build } from './lib/build.mjs';
import { runChecks } from './lib/checks.mjs';
import { installCondaPackage } from './lib/conda.mjs';
import { runLogged, runScript } from './lib/run.mjs';

const CARGO_AUDIT_VERSION = '0.22';

await runScript(async () => {
  const { bundledPackages } = await build();
  const cargoAuditDir = await installCondaPackage('cargo-audit', CARGO_AUDIT_VERSION);
  const cargoAudit = join(cargoAuditDir, 'bin', 'cargo-audit');
  const projectDir = mkdtempSync(join(tmpdir(), 'fast-sync-bundled-'));
  try {
    await createProject(projectDir, bundledPackages);
    await runChecks([
      ['npm', ['audit', '--prefix', projectDir]],
      // What npm installs beside the two packages, which is PouchDB and its dependencies. Only
      // PouchDB can update those, so minor findings are printed but do not block a release.
      ['npm', ['audit', '--omit=dev', '--audit-level=high']],
      [cargoAudit, ['audit', '--file', 'Cargo.lock']],
      // The bindings generator writes JavaScript that is published.
      [cargoAudit, ['audit', '--file', 'scripts/bindgen/Cargo.lock']],
    ]);
  } finally {
    rmSync(projectDir, { recursive: true });
  }
});

/**
 * Creates a project that depends on the bundled packages. In this repository they are development
 * dependencies, which `npm audit` cannot tell from the build tools.
 *
 * @param {string} projectDir
 * @param {import('./lib/third-party-notices.mjs').BundledPackage[]} bundledPackages
 */
async function createProject(projectDir, bundledPackages) {
  // The aliases allow several versions of one package.
  const dependencies = Object.fromEntries(
    bundledPackages.map(({ name, version }) => [`${name}-${version}`, `npm:${name}@${version}`]),
  );
  writeFileSync(join(projectDir, 'package.json'), JSON.stringify({ dependencies }));
  await runLogged('npm', ['install', '--package-lock-only', '--no-audit', '--prefix', projectDir]);
}
