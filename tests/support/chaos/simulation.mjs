// Runs one scenario in simulated time. It replaces globals, so it must run in a dedicated thread.

import { Device, DRAIN_MS } from './device.mjs';
import { Measurement } from './measurement.mjs';
import { runDeterministically, sleep } from './runtime.mjs';
import { DATABASE_NAMES } from './scenario.mjs';
import { Server } from './server.mjs';
import {
  addConflict,
  attach,
  autosave,
  deleteAll,
  deleteLosers,
  download,
  edit,
  importDocs,
  makeResolvedConflicts,
  putRevisions,
  rename,
  runOutbox,
} from './workload.mjs';

const [MAIN_DATABASE] = DATABASE_NAMES;
/** Shorter than most round trips, so that the other device acts between two uploads. */
const REACTION_MS = 50;

/**
 * @typedef {import('./oracle.mjs').Violation} Violation
 *
 * @typedef {object} Options
 * @property {string} pluginPath The path of the CommonJS build under test.
 * @property {boolean} hasExtensions Whether that build has the status and upload records.
 * @property {'withWasm' | 'withoutWasm' | 'builtin'} [replicator] Overrides the replicator of every
 *   app.
 *
 * @typedef {object} Output
 * @property {Violation[]} violations
 * @property {string[]} trace The steps, requests and events, with their simulated times.
 * @property {import('./measurement.mjs').Measures} [measures] Only for a situation.
 */

/**
 * Runs a scenario. After a violation of the kind `crash`, the thread must not be reused.
 *
 * @param {any} scenario
 * @param {Options} options
 * @returns {Promise<Output>}
 */
export async function simulate(scenario, options) {
  /** @type {Output} */
  const output = { violations: [], trace: [] };
  try {
    await runDeterministically(() => new Simulation(scenario, options, output).run());
  } catch (error) {
    output.violations.push({ kind: 'crash', detail: error.stack ?? JSON.stringify(error) });
  }
  return output;
}

class Simulation {
  #scenario;
  #replicator;
  #server;
  #devices;
  #startedAt = Date.now();
  #faultsEndAt = 0;
  /** The built-in replicator causes unhandled rejections, even shortly after it was stopped. */
  #builtinStoppedAt = -Infinity;
  /** @type {Set<string>} */
  #possiblyDamagedIds = new Set();
  #output;
  /** @type {Measurement | undefined} */
  #measurement;
  /**
   * The steps that continue while later ones run.
   *
   * @type {Promise<void>[]}
   */
  #backgroundSteps = [];

  /**
   * @param {any} scenario
   * @param {Options} options
   * @param {Output} output
   */
  constructor(scenario, { pluginPath, hasExtensions, replicator }, output) {
    this.#output = output;
    this.#scenario = scenario;
    this.#replicator = replicator;
    const log = (/** @type {string} */ line) => this.#log(`  ${line}`);
    const onViolation = (/** @type {Violation} */ violation) => this.#report(violation);
    this.#server = new Server(scenario.deployment, log, onViolation);
    const context = {
      server: this.#server,
      pluginPath,
      hasExtensions,
      possiblyDamagedIds: this.#possiblyDamagedIds,
      onViolation,
      log,
    };
    this.#devices = scenario.apps.map(
      (_, index) => new Device(`device${index}`, context, scenario.wrappers?.[index]),
    );
  }

  async run() {
    const onUnhandled = (/** @type {any} */ error) => this.#onUnhandled(error);
    process.on('unhandledRejection', onUnhandled);
    process.on('uncaughtException', onUnhandled);
    try {
      await this.#runSteps();
      if (this.#measurement) {
        await this.#finishSituation();
      } else {
        await this.#catchUpAndStop();
        await this.#checkFinalState();
      }
      await this.#shutDown();
    } finally {
      process.off('unhandledRejection', onUnhandled);
      process.off('uncaughtException', onUnhandled);
      this.#server.close();
    }
  }

  async #runSteps() {
    const { apps, steps } = this.#scenario;
    for (const [index, device] of this.#devices.entries()) await this.#launch(device, apps[index]);
    // Either replicator may have to wait in `cancel()`, which must not shift the later steps.
    let lateMs = 0;
    for (const [index, step] of steps.entries()) {
      const recoveredMs = Math.min(lateMs, step.delayMs);
      lateMs -= recoveredMs;
      if (step.atRequest)
        await this.#devices[step.device].waitForRequest(step.atRequest, step.delayMs);
      else await sleep(step.delayMs - recoveredMs);
      this.#log(JSON.stringify(step));
      this.#faultsEndAt = Math.max(this.#faultsEndAt, Date.now() + (step.durationMs ?? 0));
      if (step.durationMs && step.type !== 'refuseDocuments')
        this.#server.recordOtherFault(step.durationMs);
      if (step.durationMs) this.#measurement?.recordFault(step.durationMs);
      const startedAt = Date.now();
      await this.#runStep(step, `step${index}`);
      if (this.#measurement && step.type === 'cancel') lateMs += Date.now() - startedAt;
    }
    await Promise.all(this.#backgroundSteps);
  }

  /**
   * @param {any} step
   * @param {string} tag A string that is unique to the step.
   */
  #runStep(step, tag) {
    const server = this.#server;
    const device = this.#devices[step.device];
    switch (step.type) {
      case 'edit':
        return this.#write(step.writer, (db) => edit(db, step, tag));
      case 'attach':
        return this.#write(step.writer, (db) => attach(db, step, tag));
      case 'addConflict':
        return this.#write(step.writer, (db) => addConflict(db, step, tag));
      case 'import':
        return this.#write(step.writer, (db) => importDocs(db, step, tag));
      case 'autosave':
        return this.#backgroundSteps.push(
          autosave((write) => this.#write(step.writer, write), step, tag),
        );
      case 'outbox':
        return this.#backgroundSteps.push(runOutbox((write) => device.edit(write), step, tag));
      case 'deleteAll':
        return device.edit((db) => deleteAll(db, step));
      case 'resolveConflicts':
        return this.#resolveConflicts(step, tag);
      case 'rename':
        return this.#write(step.writer ?? step.device, (db) => rename(db, step));
      case 'download':
        return device.edit((db) => download(db, server.database(), step));
      case 'showTab':
        return device.app.showTab();
      case 'deleteLosers':
        return this.#deleteLosersOfUploads(device);
      case 'measure':
        return this.#startMeasurement(device);
      case 'replicate':
        return this.#measurement ? this.#measurement.replicate(step) : device.replicate(step);
      case 'catchUp':
        return device.waitUntilCaughtUp();
      case 'cancel':
        this.#measurement?.stopCalling();
        return device.cancel();
      case 'restart':
        return this.#launch(device, step.app);
      case 'checkPending':
        return device.checkPending(step.database);
      case 'verify':
        return device.verify(step.database, { isIdle: false, repair: step.repair });
      case 'failWrites':
        return device.failWrites(step.durationMs);
      case 'failFetch':
        return device.app.failFetch(step.durationMs);
      case 'failRequests':
        return server.failRequests(step);
      case 'limitRequests':
        return server.limitRequests(step);
      case 'failFiles':
        return server.failFiles(step);
      case 'holdRequests':
        return server.holdRequests(step);
      case 'breakDownloads':
        return server.breakDownloads(step);
      case 'failRows':
        return server.failRows(step);
      case 'refuse':
        return server.refuse(step);
      case 'refuseDocuments':
        return server.refuseDocuments(step);
      case 'outage':
        return server.interrupt(step.durationMs);
      case 'busyShard':
        return server.makeShardBusy(step.durationMs);
      case 'staleNode':
        return server.addStaleNode(step);
      case 'corruptDocument':
        return server.corruptDocument(step);
      case 'compact':
        return this.#write(step.writer ?? 'server', (db) => db.compact());
      case 'backUp':
        return server.backUp();
      case 'restore':
        return this.#restore(step);
      default:
        throw new TypeError(`Unknown step: ${step.type}`);
    }
  }

  /**
   * @param {number | 'server'} writer
   * @param {(db: any) => Promise<void>} write
   */
  #write(writer, write) {
    return writer === 'server' ? write(this.#server.database()) : this.#devices[writer].edit(write);
  }

  /**
   * @param {any} step
   * @param {string} tag
   */
  async #resolveConflicts(step, tag) {
    const { replaced, resolved } = makeResolvedConflicts(step, tag);
    await this.#write(step.writer === 'server' ? 0 : 'server', (db) => putRevisions(db, replaced));
    await this.#write(step.writer, (db) => putRevisions(db, resolved));
  }

  /**
   * Stands for another device that is online, and resolves each conflict that an upload shows to it.
   *
   * @param {Device} device
   */
  #deleteLosersOfUploads(device) {
    this.#server.onStored(device.user, (ids) => {
      const database = this.#server.database();
      for (const id of ids) {
        const leaves = database.leaves(id).map(({ doc }) => doc);
        if (leaves.length > 1) setTimeout(() => deleteLosers(database, leaves), REACTION_MS);
      }
    });
  }

  /** @param {Device} device */
  #startMeasurement(device) {
    this.#measurement = new Measurement(this.#server, device);
  }

  async #finishSituation() {
    const [device] = this.#devices;
    const measures = await this.#measurement.finish();
    this.#output.measures = measures;
    if (device.app.plugin && measures.missingIds.length === 0) await device.waitUntilCaughtUp();
    await device.cancel();
    await sleep(DRAIN_MS);
    if (!device.app.plugin) return;
    const { missingIds } = measures;
    if (missingIds.length > 0 && this.#scenario.steps.some(({ mustBeNoticed }) => mustBeNoticed))
      this.#report({ kind: 'restore-not-noticed', detail: `${missingIds.slice(0, 3)}` });
    device.checkListenerLeaks();
    await device.checkPending(MAIN_DATABASE);
    await device
      .oracle(MAIN_DATABASE)
      .checkContents({ possiblyDamagedIds: this.#possiblyDamagedIds });
  }

  /**
   * @param {Device} device
   * @param {any} config
   */
  async #launch(device, config) {
    if (device.app && !device.app.plugin) this.#builtinStoppedAt = Date.now();
    await device.launch({ ...config, replicator: this.#replicator ?? config.replicator });
  }

  /** @param {any} step */
  #restore(step) {
    const replaced = this.#server.restore(step);
    for (const device of this.#devices) device.oracle(MAIN_DATABASE).recordRestore(replaced);
  }

  /**
   * Waits until the faults have ended and the running replications have caught up, and stops them.
   */
  async #catchUpAndStop() {
    await sleep(Math.max(1, this.#faultsEndAt - Date.now()));
    this.#log('All steps and transient faults have ended');
    for (const device of this.#devices) {
      const isUnderTest = device.app.plugin || this.#replicator === 'builtin';
      if (isUnderTest) await device.waitUntilCaughtUp();
      else await this.#launch(device, { replicator: 'withWasm', writeMs: 1 });
    }
    for (const device of this.#devices) await device.cancel();
    await sleep(DRAIN_MS);
    for (const device of this.#devices) device.checkListenerLeaks();
  }

  /**
   * An obstacle may stop a replication. It must then transfer the rest from its checkpoints once the
   * obstacle is gone.
   */
  async #checkFinalState() {
    const pairs = this.#devices.flatMap((device, index) =>
      this.#getDatabaseNames(index).map((database) => ({ device, database })),
    );
    for (const { device, database } of pairs) await device.checkPending(database);
    // The first device syncs again to get what the second one has uploaded.
    for (const { device, database } of [...pairs, pairs[0]]) {
      this.#log('Final sync');
      await device.converge(database);
    }
    let hasObstructedDevice = false;
    for (const { device, database } of pairs) {
      this.#log('Final verify()');
      const oracle = device.oracle(database);
      await device.verify(database, { isIdle: true });
      const missing = await oracle.findMissing();
      // A repair would hide what a replication has skipped.
      if (missing.length > 0 && (await device.isObstructed(database))) hasObstructedDevice = true;
      else if (missing.length > 0) await device.verify(database, { isIdle: true, repair: true });
      await oracle.checkContents({
        possiblyDamagedIds: this.#possiblyDamagedIds,
      });
    }
    if (!hasObstructedDevice) return;
    this.#log('All obstacles are removed');
    this.#server.removeObstacles();
    await this.#checkFinalState();
  }

  /**
   * @param {number} deviceIndex
   * @returns {string[]} The remote databases that the device uses.
   */
  #getDatabaseNames(deviceIndex) {
    const steps = this.#scenario.steps.filter(
      ({ type, device }) => type === 'replicate' && device === deviceIndex,
    );
    return [...new Set([MAIN_DATABASE, ...steps.map(({ database }) => database)])];
  }

  async #shutDown() {
    for (const device of this.#devices) await device.kill();
    this.#server.interrupt(Infinity);
    await sleep(DRAIN_MS);
    for (const device of this.#devices) await device.destroy();
  }

  /** @param {any} error */
  #onUnhandled(error) {
    const mayBeFromBuiltin =
      this.#devices.some(({ runsBuiltin }) => runsBuiltin) ||
      Date.now() - this.#builtinStoppedAt < DRAIN_MS;
    if (!mayBeFromBuiltin)
      this.#report({ kind: 'unhandled-error', detail: error?.stack ?? JSON.stringify(error) });
  }

  /** @param {Violation} violation */
  #report(violation) {
    this.#output.violations.push(violation);
    this.#log(`VIOLATION ${violation.kind}: ${violation.detail}`);
  }

  /** @param {string} line */
  #log(line) {
    const seconds = (Date.now() - this.#startedAt) / 1000;
    // Shorten sequences and checkpoint IDs, which are long and differ between runs.
    const stableLine = line
      .replaceAll(/-g1AAA[^&\s]+/g, '')
      .replaceAll(/_local\/\S+%3D%3D/g, '_local/…');
    this.#output.trace.push(`${seconds.toFixed(3).padStart(9)} ${stableLine}`);
  }
}
