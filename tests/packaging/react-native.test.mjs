// The tarball in an app for React Native: bundled by Metro, and run by Hermes.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { createTempProject, sharedInstallDir, runCommand } from './support/temp-projects.mjs';

const files = ['environment.js', 'server.js', 'app.js'];

test('Metro bundles the entry for React Native, and Hermes replicates', async (t) => {
  const sources = await Promise.all(
    files.map((name) => readFile(new URL(`react-native/${name}`, import.meta.url), 'utf8')),
  );
  const folder = await createTempProject(t, {
    ...Object.fromEntries(files.map((name, at) => [name, sources[at]])),
    'babel.config.json': JSON.stringify({ presets: ['module:@react-native/babel-preset'] }),
  });
  const home = await sharedInstallDir();
  const fromHome = createRequire(join(home, 'package.json'));
  const { runBuild, loadConfig } = fromHome('metro');
  const config = await loadConfig(
    { cwd: folder },
    {
      projectRoot: folder,
      watchFolders: [join(home, 'node_modules')],
      resolver: {
        unstable_conditionNames: ['react-native'],
        useWatchman: false,
        // PouchDB's adapter for memory wants it of Node.
        extraNodeModules: { stream: dirname(fromHome.resolve('stream-browserify')) },
      },
      transformer: {
        babelTransformerPath: fromHome.resolve('@react-native/metro-babel-transformer'),
      },
      cacheStores: [],
      reporter: { update() {} },
    },
  );
  const out = join(folder, 'bundle.js');
  await runBuild(config, { entry: 'app.js', platform: 'ios', dev: false, minify: false, out });
  const text = await readFile(out, 'utf8');
  assert.ok(!text.includes('AGFzbQ'), 'the bytes of the engine are not in it');

  const hermes = join(home, 'node_modules/hermes-engine-cli/linux64-bin/hermes');
  const lines = await runCommand(hermes, ['-w', '-Xes6-promise', '-Xmicrotask-queue', out], folder);
  assert.deepEqual(JSON.parse(lines.trim().split('\n').at(-1) ?? ''), {
    written: [1, 1500],
    docs: 1500,
    text: 'Zürich 1499',
    own: 'of the phone',
    withoutEngine: 'there is no WebAssembly',
  });
});
