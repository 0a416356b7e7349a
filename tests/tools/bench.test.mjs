// Tests the benchmark: its arguments, its checks, the generated docs, and a run with few documents.
import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, test } from 'node:test';
import { promisify } from 'node:util';
import { CouchDBUnavailableError } from '../../tools/servers/couchdb.mjs';
import { installNginx } from '../../tools/servers/nginx.mjs';
import { root } from '../../scripts/lib/run.mjs';
import { measureAppSizes } from '../../tools/bench/app-size.mjs';
import { withClusterServer } from '../../tools/bench/cluster-server.mjs';
import { createLeaves } from '../../tools/sample-data/datasets.mjs';
import { generateDocs } from '../../tools/bench/docs.mjs';
import { measureScenario } from '../../tools/bench/measure.mjs';
import { parseOptions } from '../../tools/bench/options.mjs';
import { readCleanCommit, readResults, saveResults } from '../../tools/bench/results.mjs';
import { SCENARIOS, VARIANTS } from '../../tools/bench/scenarios.mjs';
import { Server } from '../../tools/bench/server.mjs';
import { buildApp } from '../../tools/bench/site.mjs';
import { formatLists, formatTargets } from '../../tools/bench/tables.mjs';
import { assertSameLeaves } from '../../tools/shared/snapshot.js';
import { withTempDir } from '../../tools/shared/temp-dir.js';
import { optionalTool } from '../compat/support/tools.mjs';

const LIST_METRICS = {
  rowsMs: 300,
  rightListMs: 1200,
  indexedMs: 1300,
  longestTaskMs: 0,
  loadMs: 400,
};

/** @param {string} id */
function getScenario(id) {
  return SCENARIOS.find((scenario) => scenario.id === id);
}

/**
 * Creates the results of one scenario, in which every run took a second unless specified.
 *
 * @param {string} id
 * @param {Record<string, number[]>} [msByVariant]
 * @returns {import('../../tools/bench/results.mjs').Results}
 */
function makeResults(id, msByVariant = {}) {
  const metrics = {
    firstMs: 500,
    ...(id === 'notebook' && { notesMs: 700 }),
    ...(getScenario(id).group === 'lists' && LIST_METRICS),
    requests: 9,
    bytesDown: 1e6,
    bytesUp: 1e5,
    rssBytes: 5e8,
    allocatedBytes: 2e8,
  };
  const makeCell = (variant) => ({
    runs: (msByVariant[variant] ?? [1000, 1000, 1000]).map((ms) => ({ ms, ...metrics })),
  });
  const rows = Object.entries(getScenario(id).rows).map(([rowId, { variants }]) => [
    rowId,
    Object.fromEntries(variants.map((variant) => [variant, makeCell(variant)])),
  ]);
  const environment = {
    commit: 'abc1234',
    date: '2000-01-01',
    hardware: '1 core',
    versions: { Node: '20' },
  };
  return { scenarios: { [id]: { ...environment, cells: Object.fromEntries(rows) } } };
}

describe('the arguments of the benchmark', () => {
  test('select groups and scenarios, each once', () => {
    const { scenarios } = parseOptions(['node', 'notebook', 'upload']);
    assert.deepEqual(
      scenarios.map(({ id }) => id),
      ['attachments-node', 'reopen', 'upload', 'notebook'],
    );
    assert.deepEqual(parseOptions([]).scenarios, SCENARIOS);
  });

  test('are rejected if they are invalid, or would publish a reduced run', () => {
    assert.throws(() => parseOptions(['sideways']), /Unknown scenario "sideways"/);
    assert.throws(() => parseOptions(['--runs', '1.5']), /positive integer/);
    assert.throws(() => parseOptions(['--size', '0']), /positive number/);
    assert.throws(() => parseOptions(['--docs', 'node']), /no other arguments/);
    assert.throws(() => parseOptions(['--write', '--size', '0.1']), /cannot be used with --write/);
    assert.throws(() => parseOptions(['--write', '--runs', '4']), /at least 5 runs/);
  });
});

describe('the results of the benchmark', () => {
  test('cover every scenario', () => {
    const { scenarios } = readResults();
    const missingIds = SCENARIOS.map(({ id }) => id).filter((id) => !scenarios[id]);
    assert.deepEqual(missingIds, [], `run \`npm run bench -- --write ${missingIds.join(' ')}\``);
  });

  test('match the README, the docs and the chart', () => {
    for (const [path, content] of Object.entries(generateDocs(readResults()))) {
      const message = `${path} is out of date: run \`npm run bench -- --docs\``;
      assert.equal(readFileSync(join(root, path), 'utf8'), content, message);
    }
  });

  test('can be published for any single scenario', () => {
    for (const { id } of SCENARIOS) {
      const files = generateDocs(makeResults(id));
      assert.match(
        files['docs/benchmarks.md'],
        id === 'cluster-balancers'
          ? /balancer \| at most 1\.5 \| 1\.00 /
          : /\| 1\.00 s \(1\.00–1\.00\) \|/,
      );
      for (const content of Object.values(files)) assert.doesNotMatch(content, /NaN|undefined s/);
    }
  });

  test('of a full run fill every comparison, and name one machine and commit', () => {
    const scenarios = Object.assign({}, ...SCENARIOS.map(({ id }) => makeResults(id).scenarios));
    const files = generateDocs({ scenarios });
    assert.deepEqual(files['docs/benchmarks.md'].match(/^- Commit .*/gm), [
      '- Commit abc1234, measured on 2000-01-01: 1 core, Node 20.',
    ]);
    assert.equal(files['README.md'].match(/( \| [\d.]+ s){3} \|$/gm).length, 10);
    assert.doesNotMatch(Object.values(files).join(), /different machines/);

    scenarios.upload.commit = 'def5678';
    assert.match(generateDocs({ scenarios })['README.md'], /different machines or commits/);
  });

  test('are only saved if the sources are those of a commit', () =>
    withTempDir(async (cwd) => {
      const settings = ['user.name=Test', 'user.email=test@example.com', 'commit.gpgSign=false'];
      const flags = settings.flatMap((setting) => ['-c', setting]);
      const git = (...args) => execFileSync('git', [...flags, ...args], { cwd, encoding: 'utf8' });
      const write = (path, content) => {
        mkdirSync(dirname(join(cwd, path)), { recursive: true });
        writeFileSync(join(cwd, path), content);
      };
      git('init', '--quiet');
      assert.throws(() => readCleanCommit(cwd), /needs a Git clone/);
      write('js/index.ts', 'committed');
      git('add', '.');
      git('commit', '--message', 'Start');

      const outputs = ['tools/bench/results.json', ...Object.keys(generateDocs(readResults()))];
      for (const path of outputs) write(path, 'generated');
      assert.equal(readCleanCommit(cwd), git('log', '--format=%h').trim());

      write('js/index.ts', 'edited');
      write('js/new.ts', 'untracked');
      assert.throws(() => readCleanCommit(cwd), /js\/index\.ts\n.*js\/new\.ts/);
    }));

  test('are merged with those that were saved earlier', () =>
    withTempDir(async (directory) => {
      const file = join(directory, 'results.json');
      const newer = makeResults('upload', { plugin: [5, 6, 7] });
      await saveResults(makeResults('upload'), file);
      await saveResults(makeResults('reopen'), file);
      await saveResults(newer, file);
      const expected = { ...makeResults('reopen').scenarios, ...newer.scenarios };
      assert.deepEqual(readResults(file).scenarios, expected);
    }));

  test('meet or miss a target by the median of the ratios within each round', () => {
    const table = formatTargets(
      makeResults('upload', {
        tuned: [2000, 4000, 6000],
        plugin: [3000, 6000, 4000],
        compressed: [1000, 1500, 2000],
      }),
    );
    assert.match(table, /`compressUploads` \| at least 2\.5 \| 3\.00 \(2\.00–4\.00\) \| met/);
    assert.match(table, /Plugin \/ `batch_size: 1000` \| at most 1 \| 1\.50 .* \*\*missed/);
  });

  test('begin with the app with an index in the README, and keep the smallest first visit', () => {
    const results = readResults();
    Object.assign(results.scenarios, makeResults('list-cable').scenarios);
    for (const run of results.scenarios['list-cable'].cells.find.first.runs) run.rightListMs = 110;
    const files = generateDocs(results);
    const [list, stored, visit] = files['README.md']
      .split('measured:begin')[1]
      .split('\n')
      .slice(3);
    assert.match(list, /index .* listed, plugin with `first` \| 1\.20 s \| 1\.20 s \| 0\.11 s \|/);
    assert.match(stored, /all notes are stored.* \| 1\.00 s \| 1\.00 s \| 1\.00 s \|/);
    assert.match(visit, /First visit with 50 notes/);
    assert.match(
      files['docs/benchmark-chart.svg'],
      /with first 0\.11 s;.*First visit with 50 notes/,
    );
  });

  test("are the source of the README's prose and of the advice on indexes", () => {
    const scenarios = {
      ...makeResults('list-cable').scenarios,
      ...makeResults('list-4g', { builtin: [7300, 7300, 7300], tuned: [2100, 2100, 2100] })
        .scenarios,
    };
    for (const run of scenarios['list-cable'].cells.memory.plugin.runs) run.rightListMs = 440;
    const files = generateDocs({ scenarios });
    assert.match(files['README.md'], /7\.3 times as fast as PouchDB alone, and 2\.1 times as fast/);
    assert.match(files['docs/usage.md'], /in memory \| 0\.30 s \| 0\.44 s \| 1\.00 s \|/);
  });

  test('of a first visit are compared with the targets for its size and connection', () => {
    const large = formatTargets(makeResults('visit-4g-5000', { plugin: [1100, 1100, 1100] }));
    assert.match(
      large,
      /All 5,000 notes on 4G: Plugin \/ PouchDB \| at most 1 \| 1\.10 \| \*\*missed/,
    );
    assert.match(
      large,
      /First of 5,000 notes on 4G: Plugin \/ PouchDB \| at most 1 \| 1\.00 \| met/,
    );
    assert.match(large, /Minimal pull \| at most 1\.15 \| 1\.10 \| met/);
    assert.match(large, /without WebAssembly \| at most 0\.9 /);
    assert.equal(large.match(/Plugin \/ `batch_size: 1000`/g).length, 1);

    const small = formatTargets(makeResults('visit-slow-4g-50'));
    assert.match(small, /Plugin \/ PouchDB \| at most 1\.05 /);
    assert.match(small, /`batch_size: 1000` \| at most 1\.05 /);
    assert.doesNotMatch(small, /First of|Minimal pull/);
  });

  test('of the app with an index count a run without a long task as 50 ms', () => {
    const results = makeResults('list-4g');
    const { plugin, first } = results.scenarios['list-4g'].cells.find;
    for (const run of plugin.runs) run.longestTaskMs = 75;
    for (const run of first.runs) run.rightListMs = 60;
    first.runs[0].longestTaskMs = 82;

    const table = formatLists(results);
    assert.match(table, /^\| PouchDB \|.* under 50 ms \|$/m);
    assert.match(table, /^\| Plugin \|.* 75 ms \|$/m);
    assert.match(table, /^\| Plugin with `first` \|.* under 50 ms \(up to 82\) \|$/m);

    const targets = formatTargets(results);
    assert.match(targets, /longest task: Plugin \/ PouchDB \| at most 1 \| 1\.50 \| \*\*missed/);
    assert.match(targets, /right: Plugin with `first` \/ PouchDB \| at most 0\.1 \| 0\.05 \| met/);
  });

  test('of the notebook show the notes apart from the files', () => {
    const results = makeResults('notebook');
    for (const run of results.scenarios.notebook.cells.visit.filesLast.runs) run.notesMs = 200;
    const files = generateDocs(results);
    assert.match(files['README.md'], /`filesLast` \| 0\.70 s \| 0\.70 s \| 0\.20 s \|/);
    assert.match(files['docs/benchmarks.md'], /`filesLast`: 1\.00 s[^]*`filesLast`: 0\.20 s/);
  });

  test('are rejected if a leaf or a document is missing', () => {
    assertSameLeaves({ a: '1-x' }, { a: '1-x' }, 1);
    assert.throws(() => assertSameLeaves({ a: '1-x' }, { a: '1-x 1-y' }, 1), /differ/);
    assert.throws(() => assertSameLeaves({}, { a: '1-x' }, 1), /differ/);
    assert.throws(() => assertSameLeaves({}, {}, 1), /found 0 of 1/);
  });
});

test('the notebook has 2,000 notes and 50 MB of files', async () => {
  const { dataset, docCount } = getScenario('notebook');
  /** @type {any[]} */
  const leaves = await createLeaves(dataset, 0, docCount);
  const files = leaves.flatMap(({ _attachments = {} }) => Object.values(_attachments));
  const byteCount = files.reduce((sum, { data }) => sum + Buffer.byteLength(data, 'base64'), 0);
  assert.equal(leaves.length - files.length, 2000);
  assert.equal(byteCount, 50e6);
});

test('the published sizes are within 3% of those of the current build', async () => {
  const { sizes } = readResults();
  for (const [name, bytes] of Object.entries(await measureAppSizes())) {
    const message = `${name} is ${bytes} bytes, but tools/bench/results.json has ${sizes[name]}`;
    assert.ok(Math.abs(bytes / sizes[name] - 1) < 0.03, message);
  }
});

test("only the plugin's variants of the app contain the plugin", () =>
  withTempDir(async (directory) => {
    for (const variantId of ['builtin', 'minimal', 'plugin']) {
      const variant = VARIANTS[variantId];
      const outDir = join(directory, variantId);
      await buildApp(
        {
          variant,
          docCount: 1,
          databasePath: '/db',
          auth: { username: 'user', password: 'secret' },
        },
        outDir,
      );
      const assetsDir = join(outDir, 'assets');
      const scripts = readdirSync(assetsDir).map((name) => readFileSync(join(assetsDir, name)));
      const hasPlugin = scripts.some((script) => script.includes('pouchdb-fast-sync'));
      assert.equal(hasPlugin, variant.usesPlugin, variantId);
    }
  }));

test('the benchmark runs against CouchDB', async (t) => {
  const server = await Server.start().catch((error) => {
    if (process.env.CI || !(error instanceof CouchDBUnavailableError)) throw error;
    t.skip(error.message);
  });
  if (!server) return;
  t.after(() => server.close());

  await t.test('in Node, from the command line', async () => {
    const ids =
      process.platform === 'linux'
        ? ['reopen', 'attachments-node', 'scale']
        : ['reopen', 'attachments-node'];
    const { stdout } = await promisify(execFile)(
      process.execPath,
      ['tools/bench/index.mjs', '--runs', '1', '--size', '0.001', ...ids],
      { cwd: root, env: { ...process.env, COUCH_URL: server.getUrl('') } },
    );
    assert.match(stdout, /\| Plugin without WebAssembly \| [\d.]+ s \|/);
    if (ids.includes('scale')) assert.match(stdout, /`verify\(\)` \|.* \d+ MB \|/);
  });

  await t.test('in four directions', async () => {
    const scenario = structuredClone(getScenario('couchdb-160'));
    for (const row of Object.values(scenario.rows)) row.variants = ['plugin'];
    const cells = await measureScenario(server, { ...scenario, docCount: 10 }, 1);
    assert.equal(cells.localToLocal.plugin.runs[0].requests, 0);
    const { bytesDown, bytesUp } = cells.remoteToRemote.plugin.runs[0];
    assert.ok(Math.min(bytesDown, bytesUp) > 10 * 450, 'the documents should pass the proxy twice');
  });

  const { skip } = await optionalTool(installNginx());
  await t.test('with a first visit', { skip }, async () => {
    // The minimal pull needs a first, a full and a partial request for these.
    const docCount = 300;
    const cells = await measureScenario(server, { ...getScenario('visit-4g-5000'), docCount }, 1);
    for (const { runs } of Object.values(cells.visit)) {
      assert.deepEqual(Object.keys(runs[0]), ['ms', 'firstMs', 'requests', 'bytesDown', 'bytesUp']);
    }
    const [minimal] = cells.visit.minimal.runs;
    assert.equal(minimal.requests, 6, 'the page, its script, the feed and three batches');
    assert.ok(minimal.bytesDown < docCount * 1000, 'the responses should be compressed');
  });

  await t.test('with each list of the app with an index', { skip }, async () => {
    const scenario = structuredClone(getScenario('list-cable'));
    scenario.rows.view = structuredClone(getScenario('list-view-cable').rows.view);
    for (const row of Object.values(scenario.rows)) row.variants = ['first'];
    // `first` only fetches a part of these.
    const cells = await measureScenario(server, { ...scenario, docCount: 250 }, 1);
    for (const [rowId, { first }] of Object.entries(cells)) {
      const [{ rowsMs, rightListMs, indexedMs }] = first.runs;
      assert.ok(rowsMs <= rightListMs && rightListMs <= indexedMs, rowId);
    }
  });

  await t.test('with a notebook', { skip }, async () => {
    const scenario = structuredClone(getScenario('notebook'));
    scenario.rows.visit.variants = ['plugin'];
    const cells = await measureScenario(server, { ...scenario, docCount: 50 }, 1);
    const [run] = cells.visit.plugin.runs;
    assert.ok(run.notesMs <= run.ms, 'the notes should be timed too');
  });

  await t.test('with a first edit', async () => {
    const scenario = structuredClone(getScenario('first-edit'));
    scenario.rows.edit.variants = ['plugin'];
    const cells = await measureScenario(server, { ...scenario, docCount: 50 }, 1);
    assert.ok(cells.edit.plugin.runs[0].bytesDown < 50 * 1000, 'the pull should not count');
  });

  await t.test('with a live sync in two tabs', async () => {
    const scenario = getScenario('tabs-idb');
    const rows = { twoTabs: { ...scenario.rows.fourTabs, tabs: 2, variants: ['plugin'] } };
    const cells = await measureScenario(server, { ...scenario, docCount: 20, rows }, 1);
    const [run] = cells.twoTabs.plugin.runs;
    assert.ok(run.bytesDown > 20 * 220, 'the proxy should have counted the documents');
  });
});

test('the benchmark runs against a cluster', async (t) => {
  const scenario = { ...getScenario('cluster-3.3.1-166ms'), docCount: 10 };
  const cells = await withClusterServer(scenario.cluster.version, (server) =>
    measureScenario(server, scenario, 1),
  ).catch((error) => {
    if (process.env.CI || !(error instanceof CouchDBUnavailableError)) throw error;
    t.skip(error.message);
  });
  if (!cells) return;
  const [builtin, recipe] = [cells.pull.builtin.runs[0], cells.pull.recipe.runs[0]];
  assert.ok(recipe.bytesDown < builtin.bytesDown, 'the recipe should omit the revision histories');
});
