// ESLint rules that find mistakes. Formatting is left to Prettier.
import js from '@eslint/js';
import { defineConfig, globalIgnores } from 'eslint/config';
import baseline from 'eslint-plugin-baseline-js';
import simpleImportSort from 'eslint-plugin-simple-import-sort';
import globals from 'globals';
import tseslint from 'typescript-eslint';
import { BASELINE_YEAR, LATER_FEATURES } from './scripts/lib/oldest-browsers.mjs';

const UNUSED_VARIABLE_OPTIONS = {
  argsIgnorePattern: '^_',
  varsIgnorePattern: '^_',
  ignoreRestSiblings: true,
  caughtErrors: 'none',
};

/** The globals that Node has and browsers lack, such as `process` and `Buffer`. */
const NODE_ONLY_GLOBALS = Object.keys(globals.node).filter((name) => !(name in globals.browser));

/** Globals that Jest's jsdom environment, older Electron or React Native lacks. */
const UNRELIABLE_GLOBALS = ['crypto', 'structuredClone'];

/** Caught errors have the type `unknown`, and must be passed on to the app unchanged. */
const ALLOW_UNKNOWN_ERRORS = { allowThrowingAny: false, allowThrowingUnknown: true };

const NO_IMPORT_FROM_TESTS = {
  regex: '^\\..*/tests/',
  message: 'What the tests share with other code belongs in tools/, such as in tools/servers/.',
};

const NO_IMPORT_FROM_BENCH_OR_DEMO = {
  regex: '^\\..*/(bench|demo)/',
  message: 'What several tools need belongs in tools/servers/, sample-data/ or shared/.',
};

/**
 * Apps may compile their dependencies with the `loose` mode of Babel or SWC. It turns `[...set]`
 * into `[].concat(set)`, which fails silently.
 *
 * @type {import('eslint').Rule.RuleModule}
 */
const spreadOnlyArrays = {
  meta: { messages: { notArray: 'Use Array.from(). In loose mode, only arrays can be spread.' } },
  create(context) {
    const services = context.sourceCode.parserServices;
    const checker = services.program.getTypeChecker();
    return {
      SpreadElement(node) {
        if (node.parent.type === 'ObjectExpression') return;
        const isArray = checker.isArrayLikeType(services.getTypeAtLocation(node.argument));
        if (!isArray) context.report({ node, messageId: 'notArray' });
      },
    };
  },
};

/**
 * Returns the rule against the built-ins and Web APIs that a supported browser may lack.
 *
 * @param {string[]} exceptions Their IDs in web-features, which the rule's messages show.
 * @returns {import('eslint').Linter.RulesRecord}
 */
function baselineRule(...exceptions) {
  const options = {
    available: BASELINE_YEAR,
    includeJsBuiltins: { preset: 'type-aware' },
    includeWebApis: { preset: 'type-aware' },
    ignoreFeatures: [...LATER_FEATURES, ...exceptions],
  };
  return { 'baseline/use-baseline': ['error', options] };
}

export default defineConfig(
  globalIgnores([
    '.tools',
    'dist',
    'examples/*/dist',
    'pkg',
    'target',
    'tools/doctor/dist',
    'www/dist',
  ]),
  js.configs.recommended,
  {
    rules: { 'no-unused-vars': ['error', UNUSED_VARIABLE_OPTIONS] },
  },
  {
    files: ['js/**/*.ts'],
    extends: [tseslint.configs.recommendedTypeChecked],
    plugins: {
      baseline: { rules: baseline.rules },
      local: { rules: { 'spread-only-arrays': spreadOnlyArrays } },
      'simple-import-sort': simpleImportSort,
    },
    languageOptions: {
      parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname },
    },
    // An exception to a rule belongs in this file, with its reason.
    linterOptions: { noInlineConfig: true },
    rules: {
      '@typescript-eslint/ban-ts-comment': ['error', { 'ts-expect-error': true }],
      '@typescript-eslint/consistent-type-assertions': ['error', { assertionStyle: 'never' }],
      '@typescript-eslint/no-explicit-any': 'error',
      '@typescript-eslint/no-floating-promises': 'error',
      '@typescript-eslint/no-non-null-assertion': 'error',
      '@typescript-eslint/no-unused-vars': ['error', UNUSED_VARIABLE_OPTIONS],
      '@typescript-eslint/only-throw-error': ['error', ALLOW_UNKNOWN_ERRORS],
      '@typescript-eslint/prefer-promise-reject-errors': ['error', ALLOW_UNKNOWN_ERRORS],
      '@typescript-eslint/switch-exhaustiveness-check': 'error',
      ...baselineRule(),
      'local/spread-only-arrays': 'error',
      'no-duplicate-imports': 'error',
      'no-nested-ternary': 'error',
      'no-restricted-globals': [
        'error',
        ...NODE_ONLY_GLOBALS.map((name) => ({
          name,
          message: 'The plugin also runs in browsers. Use the functions in js/platform/.',
        })),
        ...UNRELIABLE_GLOBALS.map((name) => ({
          name,
          message: 'Some supported environments lack this global.',
        })),
      ],
      // Packages come first, without a blank line after them.
      'simple-import-sort/imports': ['error', { groups: [['^[^.]', '^\\.']] }],
    },
  },
  {
    files: ['js/**/*.ts'],
    ignores: ['js/platform/timers.ts'],
    rules: {
      'no-restricted-syntax': [
        'error',
        {
          selector: 'CallExpression[callee.name=/^set(Timeout|Interval)$/]',
          message: 'A timer would keep an Angular app unstable. Use js/platform/timers.ts.',
        },
        {
          selector: String.raw`Literal[regex.pattern=/\(\?<[=!]/]`,
          message: 'Safari has no lookbehind before 16.4.',
        },
      ],
    },
  },
  // These files work without the features, or their callers do.
  { files: ['js/extensions/verify/comparison.ts'], rules: baselineRule('aborting') },
  { files: ['js/platform/gzip.ts'], rules: baselineRule('compression-streams', 'streams') },
  {
    files: ['js/pouchdb-internals/adapters/per-tab-sequences.ts', 'js/util/web-locks.ts'],
    rules: baselineRule('web-locks'),
  },
  // This file only runs in Node.
  { files: ['js/http/node-agent.ts'], rules: baselineRule('url', 'url-canparse') },
  // All supported browsers have the members that these files use, but not the whole feature.
  { files: ['js/http/why-unreachable.ts'], rules: baselineRule('url') },
  { files: ['js/platform/binary.ts'], rules: baselineRule('file') },
  { files: ['js/pouchdb-internals/adapters/indexed-db.ts'], rules: baselineRule('indexeddb') },
  {
    // This file extends the global namespace of @types/pouchdb-replication. TypeScript merges the
    // interfaces only if their type parameters are identical, including unused ones and `{}`.
    files: ['js/public-types.ts'],
    rules: {
      '@typescript-eslint/no-empty-object-type': ['error', { allowObjectTypes: 'always' }],
      '@typescript-eslint/no-namespace': ['error', { allowDeclarations: true }],
      '@typescript-eslint/no-unused-vars': ['error', { varsIgnorePattern: '^(Content|C|F)$' }],
    },
  },
  {
    files: ['scripts/**', 'tests/**', 'tools/**'],
    languageOptions: { globals: globals.node },
  },
  {
    files: ['scripts/**', 'www/**'],
    rules: { 'no-restricted-imports': ['error', { patterns: [NO_IMPORT_FROM_TESTS] }] },
  },
  {
    files: ['tools/**'],
    rules: {
      'no-restricted-imports': [
        'error',
        { patterns: [NO_IMPORT_FROM_TESTS, NO_IMPORT_FROM_BENCH_OR_DEMO] },
      ],
    },
  },
  {
    // These files contain code that runs in a browser page.
    files: [
      'examples/*/renderer/**',
      'tests/browser/**',
      'tests/packaging/**',
      'tests/tools/www.test.mjs',
      'tools/bench/**',
      'www/**',
    ],
    languageOptions: { globals: { ...globals.browser, PouchDB: 'readonly', fastSync: 'readonly' } },
  },
);
