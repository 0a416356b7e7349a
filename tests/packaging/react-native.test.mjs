// Bundles the app in react-native/ and the tarball with Metro, React Native's bundler, and runs the
// bundle in Hermes, React Native's JavaScript engine.

import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { gzippedBase64 } from '../../pkg/engine-bytes.js';
import {
  createTempProject,
  resolveDependencyFile,
  runCommand,
  sharedInstallDir,
} from './support/temp-projects.mjs';

const APP_DIR = new URL('react-native/', import.meta.url);

const EMBEDDED_ENGINE_PREFIX = String(gzippedBase64).slice(0, 100);

/** Returns the contents of the app's source files by name. */
async function readAppFiles() {
  /** @type {Record<string, string>} */
  const files = {};
  for (const name of await readdir(APP_DIR)) {
    files[name] = await readFile(new URL(name, APP_DIR), 'utf8');
  }
  return files;
}

/**
 * Bundles a project's app.js for iOS, and returns the path of the bundle.
 *
 * @param {string} projectDir
 */
async function bundleWithMetro(projectDir) {
  const installDir = await sharedInstallDir();
  const requireDependency = createRequire(join(installDir, 'package.json'));
  const metro = requireDependency('metro');
  const config = await metro.loadConfig(
    { cwd: projectDir },
    {
      projectRoot: projectDir,
      watchFolders: [join(installDir, 'node_modules')],
      resolver: {
        unstable_conditionNames: ['react-native'],
        useWatchman: false,
        // PouchDB's memory adapter requires Node's `stream` module.
        extraNodeModules: { stream: dirname(requireDependency.resolve('stream-browserify')) },
      },
      transformer: {
        babelTransformerPath: requireDependency.resolve('@react-native/metro-babel-transformer'),
      },
      cacheStores: [],
      reporter: { update() {} },
    },
  );
  const bundlePath = join(projectDir, 'bundle.js');
  await metro.runBuild(config, {
    entry: 'app.js',
    platform: 'ios',
    dev: false,
    minify: false,
    out: bundlePath,
  });
  return bundlePath;
}

test('syncs and cancels a live sync in Hermes, from a Metro bundle without WebAssembly', async (t) => {
  const projectDir = await createTempProject(t, {
    ...(await readAppFiles()),
    'babel.config.json': JSON.stringify({ presets: ['module:@react-native/babel-preset'] }),
  });
  const bundlePath = await bundleWithMetro(projectDir);
  const bundle = await readFile(bundlePath, 'utf8');
  assert.ok(!bundle.includes(EMBEDDED_ENGINE_PREFIX), 'the bundle should not contain WebAssembly');

  const hermes = await resolveDependencyFile('hermes-engine-cli/linux64-bin/hermes');
  const args = ['-w', '-Xes6-promise', '-Xmicrotask-queue', bundlePath];
  const output = await runCommand(hermes, args, projectDir);
  const lastLine = output.trim().split('\n').at(-1);
  assert.match(lastLine, /^\{/, `the app printed no outcome:\n${output}`);
  const { oneShot, live, attachments } = JSON.parse(lastLine);
  assert.deepEqual(oneShot, {
    docsPushed: 1,
    docsPulled: 1500,
    docCount: 1500,
    pulledText: 'Zürich 1499',
    pushedText: 'written on the phone',
    withoutEngine: 'there is no WebAssembly',
  });
  assert.deepEqual(live, {
    pulledText: 'written during the live sync',
    pushStatus: 'cancelled',
    pullStatus: 'cancelled',
    completeEvents: 1,
  });
  assert.equal(attachments.docsPulled, 20);
  assert.deepEqual(attachments.local, attachments.remote);
  assert.deepEqual(attachments.local, attachments.builtin);
  assert.equal(attachments.local.data, btoa('\x89PNG 19'));
});
