// From src/ to pkg/: the wasm, its JavaScript glue, and the bytes as a module.
// It does not know who imports them (js/) or how they are bundled (bundle.mjs).
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { hashFiles, listFiles, writeFileIfChanged } from './files.mjs';
import { createPathRemapEnv } from './local-paths.mjs';
import { captureOutput, root, runLogged, printBold, CliError } from './run.mjs';

const pkg = join(root, 'pkg');
const wasm = join(root, 'target', 'wasm32-unknown-unknown', 'release', 'pouchdb_fast_sync.wasm');

/** The program that writes the glue, apart from the engine: it is compiled for this machine, once. */
const bindgen = [
  '-q',
  '--locked',
  '--manifest-path',
  'scripts/bindgen/Cargo.toml',
  '--target-dir',
  'target/bindgen',
];

/**
 * The second time gains another 0.2 kB. Functions with one caller stay apart: all in one is
 * smaller, but compresses worse by 4 kB.
 */
const optimise = [
  '-Oz',
  '-Oz',
  '--one-caller-inline-max-function-size=18',
  '--strip-debug',
  '--strip-producers',
];
/** Names that cross, with hashes in them, are 3 kB of what is loaded, gzipped. Prints the short ones. */
const shorten = '--minify-imports-and-exports-and-modules';

/**
 * Builds the engine unless pkg/ was made from the very same input.
 * @param {{ dev?: boolean }} options `dev` leaves out the optimiser: larger,
 *   but seconds faster to come by
 */
export async function buildEngine({ dev = false }) {
  const stampFile = join(pkg, 'stamp');
  const stamp = stampOf(dev);
  if (existsSync(stampFile) && readFileSync(stampFile, 'utf8') === stamp) return;
  const isFirst = !existsSync(join(root, 'target', 'bindgen'));
  printBold(
    `Compiling the engine from Rust to WebAssembly${isFirst ? ' (this takes a minute or two the first time)' : ''}`,
  );
  // Two cargos that create it at the same time fail.
  mkdirSync(join(root, 'target'), { recursive: true });
  await Promise.all([
    runLogged(
      'cargo',
      ['build', '-q', '--release', '--lib', '--target', 'wasm32-unknown-unknown'],
      createPathRemapEnv(),
    ),
    runLogged('cargo', ['build', ...bindgen]),
  ]);
  const draft = mkdtempSync(join(root, 'target', 'pkg-'));
  try {
    await runLogged('cargo', ['run', ...bindgen, '--', wasm, draft]);
    const bytes = join(draft, 'engine_bg.wasm');
    const glue = trapsTold(withoutEval(readFileSync(join(draft, 'engine.js'), 'utf8')));
    writeFileIfChanged(join(pkg, 'engine.js'), dev ? glue : optimised(bytes, glue));
    writeFileIfChanged(join(pkg, 'engine.wasm'), readFileSync(bytes));
    writeFileIfChanged(join(pkg, 'engine.d.ts'), readFileSync(join(draft, 'engine.d.ts')));
    writeFileIfChanged(join(pkg, 'engine-bytes.js'), bytesModule(readFileSync(bytes)));
    writeFileIfChanged(
      join(pkg, 'engine-bytes.d.ts'),
      'export function bytes(): Uint8Array<ArrayBuffer>;\n',
    );
    writeFileIfChanged(stampFile, stamp);
  } finally {
    rmSync(draft, { recursive: true });
  }
}

/** @param {boolean} dev */
function stampOf(dev) {
  const inputs = [
    'src',
    'Cargo.toml',
    'Cargo.lock',
    'rust-toolchain.toml',
    'scripts/bindgen',
    'scripts/lib/engine.mjs',
    'scripts/lib/local-paths.mjs',
  ];
  const { version } = JSON.parse(
    readFileSync(join(root, 'node_modules', 'binaryen', 'package.json'), 'utf8'),
  );
  const tools = [captureOutput('rustc', ['--version']) ?? '', version, dev ? 'dev' : 'release'];
  return hashFiles(listFiles(inputs.map((path) => join(root, path))), tools);
}

/**
 * @param {string} file the wasm, changed in place
 * @param {string} glue
 * @returns {string} the glue with the same names
 */
function optimised(file, glue) {
  const wasmOpt = join(root, 'node_modules', 'binaryen', 'bin', 'wasm-opt');
  // The features that rustc used are read from the file's own section.
  const printed = captureOutput(process.execPath, [
    wasmOpt,
    ...optimise,
    shorten,
    file,
    '-o',
    file,
  ]);
  if (printed === null) throw new CliError('failed: wasm-opt');
  /** @type {{ imports: [string, string, string][], exports: [string, string][] }} */
  const renamed = JSON.parse(printed);
  const imports = new Map(renamed.imports.map(([, name, short]) => [name, short]));
  const exports = new Map(renamed.exports);
  let found = 0;
  const shortened = glue
    .replace(/^( +)(\w+)(?=: function)/gm, (whole, indent, name) => {
      found += Number(imports.has(name));
      return indent + (imports.get(name) ?? name);
    })
    // All modules that are imported become one of this name.
    .replace(/^( +)"\.\/engine_bg\.js"(?=: )/gm, '$1"a"')
    .replace(/\bwasm\.(\w+)/g, (whole, name) => `wasm.${exports.get(name) ?? name}`);
  if (found !== imports.size)
    throw new CliError("wasm-bindgen's glue has a form that engine.mjs does not know");
  return shortened;
}

/**
 * Every call into the engine goes through js/engine/trap.js: wasm-bindgen's glue makes some for
 * promises, timers and the collector of garbage, where nobody of ours is there to catch.
 * @param {string} glue
 */
function trapsTold(glue) {
  const [before, after, ...more] = glue.split('wasm = instance.exports;');
  if (after === undefined || more.length > 0)
    throw new CliError("wasm-bindgen's glue has a form that engine.mjs does not know");
  return `import { guarded } from '../js/engine/trap.js';\n${before}wasm = guarded(instance.exports);${after}`;
}

/**
 * js-sys knows a last resort for the global object, `new Function('return this')`,
 * where there is no globalThis. It is never reached, but a strict policy's tools
 * and a store's reviewers find it.
 * @param {string} glue
 */
function withoutEval(glue) {
  return glue.replaceAll(/new Function\(getStringFromWasm0\(\w+, \w+\)\)/g, '() => globalThis');
}

/**
 * Base64 in a string is what every bundler, <script> and file:// can carry;
 * a URL of a .wasm beside the script is not.
 * @param {Buffer} wasmBytes
 */
function bytesModule(wasmBytes) {
  return `// Written by scripts/build.mjs.
const base64 = '${wasmBytes.toString('base64')}';
export function bytes() {
  const text = atob(base64);
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
  return bytes;
}
`;
}
