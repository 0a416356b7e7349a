// Checks that the npm packages have prebuilt binaries for every system that contributors use. They
// are installed without their scripts, so nothing is compiled.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { promisify } from 'node:util';

const SYSTEMS = ['darwin-arm64', 'darwin-x64', 'linux-arm64', 'linux-x64', 'win32-x64'];

const ROOT_URL = new URL('../../../', import.meta.url);

/** @type {Record<string, any>} */
const lockedPackages = createRequire(ROOT_URL)('./package-lock.json').packages;

/** The install paths of the native addons, such as each copy of leveldown. */
const addonPaths = Object.keys(lockedPackages).filter(
  (path) => lockedPackages[path].dependencies?.['node-gyp-build'],
);

/**
 * Loads an addon as if on another system, and returns the path of the binary that it chooses.
 *
 * @param {string} addonPath
 * @param {string} platform
 * @param {string} arch
 */
async function findBinary(addonPath, platform, arch) {
  const script = `
    os.platform = () => '${platform}';
    os.arch = () => '${arch}';
    process.dlopen = (module, path) => console.log(path);
    require('./${addonPath}');`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--eval', script], {
    cwd: ROOT_URL,
    env: { ...process.env, PREBUILDS_ONLY: '1' },
  });
  return stdout;
}

for (const system of SYSTEMS) {
  // This is the reason for `overrides` in package.json: every PouchDB loads leveldown 5.6, which has
  // no binary for Apple Silicon.
  test(`every native addon finds a binary on ${system}`, async () => {
    const [platform, arch] = system.split('-');
    assert.notDeepEqual(addonPaths, []);
    for (const addonPath of addonPaths) {
      const binary = await findBinary(addonPath, platform, arch);
      assert.match(binary, new RegExp(`prebuilds.${platform}-.*${arch}`));
    }
  });

  // npm can drop the packages of other systems: https://github.com/npm/cli/issues/4828
  test(`the lock file has the optional packages for ${system}`, () => {
    const names = Object.values(lockedPackages)
      .flatMap(({ optionalDependencies = {} }) => Object.keys(optionalDependencies))
      .filter((name) => name.includes(system));
    assert.ok(names.includes(`@esbuild/${system}`));
    const missingNames = names.filter((name) => !lockedPackages[`node_modules/${name}`]?.integrity);
    assert.deepEqual(missingNames, []);
  });
}
