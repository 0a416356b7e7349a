// The form that selects what to sync. The samples are offered only if serve.mjs has embedded
// their configuration in the page. Nothing that the user enters is stored.
import { runVariants } from '../tools/shared/variants.js';
import { fetchDatabaseInfo, FormError, parseDatabaseUrl } from './database-check.js';
import { byId } from './dom.js';
import { describeLatency } from './format.js';

/** @typedef {import('../tools/shared/variants.js').Variant} Variant */

/**
 * The database to replicate from.
 *
 * @typedef {object} Source
 * @property {Record<Variant, string>} urls - Its URL for each variant.
 * @property {import('./database-check.js').Auth} [auth]
 * @property {number} totalDocs - Including deleted documents.
 * @property {() => Promise<boolean>} hasChanged - Whether it was modified since it was checked.
 * @property {() => Promise<Record<Variant, number>>} [fetchPreflightCounts] - Available only for
 *   the samples.
 */

/** @type {import('./serve.mjs').EmbeddedConfig | null} */
const embeddedConfig = JSON.parse(byId('embedded-config')?.textContent ?? 'null');

/** Shows the fields that apply, and attaches the form's listeners. */
export function initForm() {
  if (embeddedConfig) initSampleFields();
  updateVisibleFields();
  byId('url').addEventListener('change', moveCredentialsOutOfUrl);
  byId('form').addEventListener('input', clearFormError);
}

/**
 * Checks the selected database and returns it. For a sample, this also sets the link's limits.
 *
 * @param {AbortSignal} signal
 * @returns {Promise<Source>}
 * @throws {FormError}
 */
export function prepareSource(signal) {
  return getSelectedSample() ? prepareSampleSource(signal) : prepareCustomSource(signal);
}

/** @returns {import('../tools/demo/pull-modes.mjs').PullMode} */
export function getPullMode() {
  if (getSelectedSample() === 'notebook') return 'notebook';
  return byId('inject-failure').checked ? 'failure' : 'normal';
}

/**
 * Shows an error below the form, and focuses the input that caused it.
 *
 * @param {FormError} error
 */
export function showFormError({ message, fieldId }) {
  Object.assign(byId('form-error'), { hidden: false, textContent: message });
  byId(fieldId).setAttribute('aria-invalid', 'true');
  byId(fieldId).focus();
}

/** Hides the error below the form. */
export function clearFormError() {
  Object.assign(byId('form-error'), { hidden: true, textContent: '' });
  for (const input of byId('form').querySelectorAll('[aria-invalid]')) {
    input.removeAttribute('aria-invalid');
  }
}

function initSampleFields() {
  const { rttMs, maxRttMs } = embeddedConfig;
  Object.assign(byId('rtt'), { max: maxRttMs, value: rttMs });
  byId('rtt').addEventListener('input', updateLatencyLabels);
  updateLatencyLabels();
  byId('sources').hidden = false;
  byId('sources').addEventListener('change', updateVisibleFields);
  byId('source-notes').checked = true;
}

/** @returns {import('../tools/demo/samples.mjs').SampleName | ''} Empty for the user's database. */
function getSelectedSample() {
  return embeddedConfig ? byId('form').elements.source.value : '';
}

function updateVisibleFields() {
  const sample = getSelectedSample();
  if (sample)
    byId('sample-description').textContent = `${embeddedConfig.samples[sample].description}.`;
  byId('sample-fields').hidden = !sample;
  byId('custom-fields').hidden = Boolean(sample);
  byId('failure-field').hidden = sample === 'notebook';
  clearFormError();
}

function updateLatencyLabels() {
  const rttMs = Number(byId('rtt').value);
  byId('rtt-value').textContent = `${rttMs} ms`;
  byId('rtt-hint').textContent = `A round trip of ${rttMs} ms is ${describeLatency(rttMs)}.`;
  byId('rtt').setAttribute('aria-valuetext', `${rttMs} ms, ${describeLatency(rttMs)}`);
}

/** Moves credentials from the URL field into their own fields, where the password is masked. */
function moveCredentialsOutOfUrl() {
  try {
    const { url, auth } = parseDatabaseUrl(byId('url').value.trim());
    if (!auth) return;
    byId('url').value = url;
    byId('user').value = auth.username;
    byId('password').value = auth.password;
  } catch {
    // An invalid URL is reported when the form is submitted.
  }
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Source>}
 */
async function prepareSampleSource(signal) {
  const { samples, origins } = embeddedConfig;
  const sample = getSelectedSample();
  const body = JSON.stringify({ sample, rttMs: Number(byId('rtt').value) });
  const response = await fetch('link', { method: 'PUT', body, signal }).catch(() => undefined);
  signal.throwIfAborted();
  if (!response?.ok) {
    throw new FormError('The embedded server has stopped. Restart it with: npm run www', 'rtt');
  }
  return {
    urls: await runVariants(async (variant) => `${origins[variant]}/${sample}`),
    totalDocs: samples[sample].totalDocs,
    hasChanged: async () => false,
    fetchPreflightCounts: async () => (await fetch('preflights')).json(),
  };
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Source>}
 */
async function prepareCustomSource(signal) {
  moveCredentialsOutOfUrl();
  const { url } = parseDatabaseUrl(byId('url').value.trim());
  const username = byId('user').value;
  const auth = username ? { username, password: byId('password').value } : undefined;
  const { totalDocs, updateSeq } = await fetchDatabaseInfo(url, auth, signal);
  return {
    urls: { builtin: url, tuned: url, plugin: url },
    auth,
    totalDocs,
    hasChanged: async () => (await fetchDatabaseInfo(url, auth, signal)).updateSeq !== updateSeq,
  };
}
