#!/usr/bin/env node
// The command line: which command, with what, and how it ended.
import { parseArgs } from 'node:util';
import { compare } from './lib/compare.js';
import { diagnose } from './lib/diagnose.js';
import { sync } from './lib/sync.js';
import { Told } from './lib/told.js';

const help = `Why is my sync slow?

  pouchdb-doctor URL               finds out what is slow, and what to do
  pouchdb-doctor sync URL FOLDER   copies the database into a folder (LevelDB);
                                   if interrupted, run it again to continue
  pouchdb-doctor compare URL       syncs the database with plain PouchDB, with
                                   batch_size: 1000 and with pouchdb-fast-sync,
                                   and compares times and results

URL is the URL of a database: https://me@couch.example.com/notes
The password comes from COUCH_PASSWORD, or you are asked for it.

  --filter NAME     the filter that your replication uses, such as app/mine
  --selector JSON   the selector that your replication uses
  --json            print the result as JSON
  --help            show this text

Exit codes: 0 success, 1 failure, 2 wrong arguments, 3 the compared databases
differ, 130 stopped by Ctrl-C.`;

const commands = {
  diagnose: { run: diagnose, takes: 1 },
  sync: { run: sync, takes: 2 },
  compare: { run: compare, takes: 1 },
};

/** @returns {Promise<number>} the exit code */
async function main() {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      filter: { type: 'string' },
      selector: { type: 'string' },
      json: { type: 'boolean' },
      help: { type: 'boolean', short: 'h' },
    },
  });
  if (values.help || positionals.length === 0) {
    console.log(help);
    return values.help ? 0 : 2;
  }
  const name = Object.hasOwn(commands, positionals[0])
    ? /** @type {keyof typeof commands} */ (positionals.shift())
    : 'diagnose';
  const { run, takes } = commands[name];
  if (name === 'diagnose' && /^\w+$/.test(positionals[0] ?? ''))
    throw new Told(`There is no command "${positionals[0]}". See pouchdb-doctor --help`, 2);
  if (positionals.length !== takes) {
    throw new Told(
      `${name} takes ${takes === 1 ? 'the URL of a database' : 'the URL of a database and a folder'}. See pouchdb-doctor --help`,
      2,
    );
  }
  return run(positionals, values);
}

// Ends it in order when its terminal is closed, so that temporary folders go, too.
for (const signal of ['SIGHUP', 'SIGTERM'])
  process.once(signal, (_name, number) => process.exit(128 + number));

try {
  process.exitCode = await main();
} catch (/** @type {any} */ error) {
  const isWrongArgument = /^ERR_PARSE_ARGS/.test(error.code);
  // What diagnose() throws is one clear sentence, too.
  const isTold =
    isWrongArgument ||
    error instanceof Told ||
    (typeof error.code === 'string' && 'status' in error);
  const message = isWrongArgument
    ? `${error.message.split('. ')[0]}. See pouchdb-doctor --help`
    : error.message;
  console.error(isTold ? message : error);
  process.exitCode = isWrongArgument ? 2 : (error.exitCode ?? 1);
}
