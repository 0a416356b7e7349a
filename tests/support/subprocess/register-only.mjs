// Imports and registers the plugin. At its exit, the process prints the timers that were started
// since, and the plugin's files that were loaded, as JSON.

import { createHook } from 'node:async_hooks';
import { createRequire } from 'node:module';
import { basename, dirname } from 'node:path';
import { COMMONJS_PATH } from '../dist.mjs';

const require = createRequire(import.meta.url);
const PouchDB = require('pouchdb');
const pluginPath = require.resolve(COMMONJS_PATH);

/** @type {string[]} */
const timers = [];
createHook({
  init(_id, type) {
    if (type === 'Timeout' || type === 'Immediate') timers.push(type);
  },
}).enable();

PouchDB.plugin(require(pluginPath));

process.once('beforeExit', () => {
  const files = Object.keys(require.cache)
    .filter((path) => dirname(path) === dirname(pluginPath))
    .map((path) => basename(path));
  console.log(JSON.stringify({ timers, files }));
});
