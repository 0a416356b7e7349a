// `npm run bench`: builtin, tuned builtin and the plugin, measured side by side.
//
// Decides nothing but the order of things: options.mjs says what is measured, place.mjs against what, measure.mjs how, and
// report.mjs what is made of it.
import { existsSync } from 'node:fs';
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { PLUGIN } from '../demo/pouch.mjs';
import { measureLines } from './lines.mjs';
import { Bench } from './measure.mjs';
import { inALine as rowInALine, plan as planFor, USAGE, UsageError } from './options.mjs';
import { Place, PlaceError } from './place.mjs';
import { inALine, markdown, summary } from './report.mjs';
import { measureWaits, waitsTable } from './waits.mjs';
import { writeLines, writePages, writeWaits } from './write.mjs';

/** @param {string[]} argv @returns {Promise<number>} the exit code */
export async function main(argv) {
  /** @type {Place | undefined} */
  let place;
  /** @type {Bench | undefined} */
  let bench;
  const folder = await mkdtemp(path.join(os.tmpdir(), 'fast-sync-bench-'));
  const stop = () => {
    if (bench) bench.stopped = true;
  };
  process.once('SIGINT', stop); // a second one ends at once; databases then stay on the server
  try {
    const plan = planFor(argv);
    if (!plan) {
      console.log(USAGE);
      return 0;
    }
    if (plan.runners.includes('plugin') && !existsSync(plan.plugin ?? PLUGIN)) {
      throw new UsageError(
        plan.plugin
          ? `--plugin: ${plan.plugin} does not exist`
          : 'the plugin is not built: run `npm run build`, or measure without it: --only builtin,tuned',
      );
    }
    if (plan.runners.includes('plugin')) plan.plugin ??= await copyOfBuild(folder);
    place = await Place.open();
    if (plan.lines || plan.waits) {
      const waits = plan.waits ? await measureWaits(place, plan) : undefined;
      const table = waits ? waitsTable(waits) : await measureLines(place, plan);
      console.log(`\nAgainst ${place.name}:\n\n${table}`);
      if (plan.write) await (waits ? writeWaits(waits) : writeLines(table));
      return 0;
    }
    bench = new Bench(place, plan, folder, (run) => console.error(inALine(run)));
    console.error(
      `${place.name}, Node ${process.versions.node}, ${plan.rows.length} rows of ${plan.rounds} rounds`,
    );
    const results = [],
      failed = [];
    for (const row of plan.rows) {
      if (bench.stopped) break;
      console.error(`\n${rowInALine(row)}`);
      try {
        results.push(await bench.measure(row));
      } catch (error) {
        if (!(error instanceof PlaceError)) throw error;
        failed.push(`${rowInALine(row)}: ${error.message}`);
        console.error(`  ${error.message}`);
      }
    }
    console.log(
      `\nAgainst ${place.name}, medians of ${plan.rounds}${plan.warm ? `, each after ${plan.warm} more in its process` : ''}:\n\n${markdown(results)}`,
    );
    for (const line of failed) console.log(`- not measured: ${line}`);
    if (plan.json) {
      const about = {
        server: place.name,
        node: process.versions.node,
        when: new Date().toISOString(),
        rounds: plan.rounds,
        warm: plan.warm,
      };
      await writeFile(
        plan.json,
        JSON.stringify(
          { about, rows: results.map((result) => ({ ...summary(result), runs: result.runs })) },
          null,
          1,
        ),
      );
    }
    const isGood =
      !failed.length &&
      results.every(({ runs }) => runs.every(({ equal, error }) => equal && !error));
    if (plan.write && isGood)
      await writePages(results.map(summary), {
        server: place.name,
        rounds: plan.rounds,
        warm: plan.warm,
        args: argv,
      });
    else if (plan.write) console.log('Nothing was written: a run failed, or its database differs.');
    return isGood ? 0 : 1;
  } catch (error) {
    if (!(error instanceof UsageError || error instanceof PlaceError)) throw error;
    console.error(error.message);
    return 2;
  } finally {
    process.off('SIGINT', stop);
    await place?.close();
    await rm(folder, { recursive: true, force: true });
  }
}

/**
 * The plugin as it is now: a build in the meantime would change what is measured from one run to the next.
 * @param {string} folder @returns {Promise<string>}
 */
async function copyOfBuild(folder) {
  await writeFile(path.join(folder, 'package.json'), '{"type":"module"}');
  await cp(path.dirname(PLUGIN), path.join(folder, 'dist'), { recursive: true });
  return path.join(folder, 'dist', path.basename(PLUGIN));
}

// Node 20 does not end by itself where a bad line has reset a connection that was being written to.
if (process.argv[1] === fileURLToPath(import.meta.url))
  process.exit(await main(process.argv.slice(2)));
