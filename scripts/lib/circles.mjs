// Circles between modules: of two that import each other, neither can be read, tested or
// replaced without the other. An `import()` counts as any other import.
import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { build } from 'esbuild';
import { listFiles } from './files.mjs';
import { root } from './run.mjs';

/** @typedef {Map<string, string[]>} Imports what each module imports */

/** @returns {Promise<string[]>} one line for each circle */
export async function circles() {
  return [...circlesOf(await ofJavaScript()), ...circlesOf(ofRust())];
}

/**
 * Follows imports from each module until it comes back to it.
 * @param {Imports} imports
 */
export function circlesOf(imports) {
  /** @type {Map<string, string>} */
  const found = new Map();
  const done = new Set();
  const follow = (/** @type {string} */ name, /** @type {string[]} */ way) => {
    const at = way.indexOf(name);
    if (at >= 0) {
      const circle = way.slice(at);
      found.set([...circle].sort().join(), [...circle, name].join(' -> '));
    }
    if (at >= 0 || done.has(name)) return;
    for (const next of imports.get(name) ?? []) follow(next, [...way, name]);
    done.add(name);
  };
  for (const name of imports.keys()) follow(name, []);
  return [...found.values()];
}

/** @returns {Promise<Imports>} */
async function ofJavaScript() {
  const entryPoints = listFiles([join(root, 'js')], '.js');
  const { metafile } = await build({
    absWorkingDir: root,
    entryPoints,
    bundle: true,
    metafile: true,
    write: false,
    outdir: 'unused',
    platform: 'neutral',
    logLevel: 'error',
  });
  return new Map(
    Object.entries(metafile.inputs).map(([path, { imports }]) => [
      path,
      imports.map((each) => each.path),
    ]),
  );
}

/**
 * By the paths `crate::…` and `super::…`. That a module uses one above it counts for nothing:
 * it is a part of that, in a file of its own.
 * @returns {Imports}
 */
function ofRust() {
  const src = join(root, 'src');
  const files = new Map(
    listFiles([src], '.rs').map((file) => [
      relative(src, file).replace(/\.rs$/, '').replaceAll('\\', '/'),
      file,
    ]),
  );
  return new Map(
    [...files].map(([name, file]) => {
      const above = name.split('/').slice(0, -1);
      const paths = readFileSync(file, 'utf8').matchAll(/\b(crate|super)((?:::\w+)+)/g);
      const used = [...paths].map(([, from, path]) => {
        const parts = [...(from === 'super' ? above : []), ...path.split('::').slice(1)];
        while (parts.length > 0 && !files.has(parts.join('/'))) parts.pop();
        return parts.join('/');
      });
      return [
        name,
        [...new Set(used)].filter((other) => other && !`${name}/`.startsWith(`${other}/`)),
      ];
    }),
  );
}
