#!/usr/bin/env node
// Entry point of the `pouchdb-doctor` command: parses arguments, runs a subcommand and sets the
// exit code.
import { parseArgs } from 'node:util';
import { CliError, ExitCode } from '../shared/cli-error.js';
import { runCompare } from './lib/compare.js';
import { runDiagnose } from './lib/diagnose.js';
import { runSync } from './lib/sync.js';

const HELP = `Diagnoses slow PouchDB replication.

  pouchdb-doctor URL               find out what is slow and how to fix it
  pouchdb-doctor sync URL FOLDER   copy the database into a folder (LevelDB);
                                   if interrupted, run it again to continue
  pouchdb-doctor compare URL       sync the database with plain PouchDB, with
                                   batch_size: 1000 and with pouchdb-fast-sync,
                                   then compare the times and results

URL is the URL of a database: https://me@couch.example.com/notes
The password is read from COUCH_PASSWORD. If that is unset, you are prompted.

  --filter NAME     the filter that your replication uses, such as app/mine
  --selector JSON   the selector that your replication uses
  --json            print the result as JSON
  --help            show this help

Exit codes: 0 success, 1 failure, 2 invalid arguments, 3 the compared databases
differ, 130 stopped by Ctrl-C.`;

const COMMANDS = {
  diagnose: { run: runDiagnose, operands: ['the URL of a database'] },
  sync: { run: runSync, operands: ['the URL of a database', 'a folder'] },
  compare: { run: runCompare, operands: ['the URL of a database'] },
};

/** @returns {Promise<number>} The exit code. */
async function main() {
  const { values, positionals } = parseCommandLine();
  if (values.help || positionals.length === 0) {
    console.log(HELP);
    return values.help ? ExitCode.SUCCESS : ExitCode.USAGE;
  }
  const name = Object.hasOwn(COMMANDS, positionals[0]) ? positionals.shift() : 'diagnose';
  const { run, operands } = COMMANDS[name];
  if (name === 'diagnose' && /^\w+$/.test(positionals[0] ?? '')) {
    throw createUsageError(`There is no command "${positionals[0]}"`);
  }
  if (positionals.length !== operands.length) {
    throw createUsageError(`${name} takes ${operands.join(' and ')}`);
  }
  return run(positionals, values);
}

function parseCommandLine() {
  try {
    return parseArgs({
      allowPositionals: true,
      options: {
        filter: { type: 'string' },
        selector: { type: 'string' },
        json: { type: 'boolean' },
        help: { type: 'boolean', short: 'h' },
      },
    });
  } catch (error) {
    if (!error.code?.startsWith('ERR_PARSE_ARGS')) throw error;
    const [firstSentence] = error.message.split('. ');
    throw createUsageError(firstSentence);
  }
}

/** @param {string} message */
function createUsageError(message) {
  return new CliError(`${message}. See pouchdb-doctor --help`, ExitCode.USAGE);
}

// By default these signals skip the `exit` listeners that remove temporary directories.
for (const signal of ['SIGHUP', 'SIGTERM']) {
  process.once(signal, (_name, signalNumber) => process.exit(128 + signalNumber));
}

try {
  process.exitCode = await main();
} catch (error) {
  const isDiagnosisError = typeof error.code === 'string' && 'status' in error;
  // Only unexpected errors are printed with a stack trace.
  console.error(error instanceof CliError || isDiagnosisError ? error.message : error);
  process.exitCode = error.exitCode ?? ExitCode.FAILURE;
}
