// Prepares the package for `npm pack`. A tarball cannot contain files from outside this directory,
// so the code is bundled with the modules that it imports. The repository itself runs the sources.
import { copyFileSync, rmSync } from 'node:fs';
import { build } from 'esbuild';

copyFileSync('../../LICENSE', 'LICENSE');
rmSync('dist', { recursive: true, force: true });
await build({
  entryPoints: ['bin.js', 'index.js', 'lib/compare-child.js'],
  // lib/compare.js becomes part of bin.js, and expects compare-child.js in the same directory.
  entryNames: '[name]',
  outdir: 'dist',
  bundle: true,
  packages: 'external',
  platform: 'neutral',
});
