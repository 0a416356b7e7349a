// The form: what is to be synced, and how.
//
// Decides which of its fields are shown: those of the embedded server exist only where one stands behind the page, of which
// a block of JSON in the page tells (serve.mjs). Nothing that is typed is kept anywhere but in the fields.
import { lookAt, Mistake, parse } from './look.js';
import { count, distance } from './words.js';

/** @typedef {{total: number, sync: import('./race.js').Job['sync'], changed: () => Promise<boolean>, preflights?: () => Promise<Record<import('./race.js').Who, number>>}} Task */

/** @type {any} */
const byId = (/** @type {string} */ id) => document.getElementById(id);
/** @type {import('./serve.mjs').Embedded | undefined} */
const embedded = JSON.parse(byId('embedded')?.textContent ?? 'null') ?? undefined;

export function setUpForm() {
  if (embedded) {
    byId('sources').hidden = false;
    byId('corpus').textContent =
      `${count(embedded.notes)} notes on a small server on this machine. Some are edited, deleted or in conflict. A real CouchDB is faster.`;
    byId('attachments-count').textContent = `(${count(embedded.attachments)} notes)`;
    Object.assign(byId('rtt'), { max: embedded.rttMax, value: embedded.rtt });
    byId('rtt').addEventListener('input', showDistance);
    showDistance();
    for (const radio of radios()) {
      radio.checked = radio.value === 'embedded';
      radio.addEventListener('change', showSource);
    }
  }
  showSource();
  byId('url').addEventListener('change', takeLoginOutOfUrl);
  byId('form').addEventListener('input', () => showMistake(undefined));
}

/**
 * What the form asks for, once the database has been looked at.
 * @param {AbortSignal} signal
 * @returns {Promise<Task>}
 * @throws {Mistake}
 */
export async function task(signal) {
  return source() === 'embedded' ? taskOfEmbedded(signal) : taskOfOwn(signal);
}

/** @param {Mistake | undefined} mistake */
export function showMistake(mistake) {
  byId('problem').hidden = !mistake;
  byId('problem').textContent = mistake?.message ?? '';
  for (const input of byId('form').querySelectorAll('[aria-invalid]'))
    input.removeAttribute('aria-invalid');
  if (!mistake) return;
  const field = byId(mistake.field);
  field.setAttribute('aria-invalid', 'true');
  field.focus();
}

/** @param {AbortSignal} signal @returns {Promise<Task>} */
async function taskOfEmbedded(signal) {
  const server = /** @type {import('./serve.mjs').Embedded} */ (embedded);
  const name = byId('attachments').checked ? server.withAttachments : server.plain;
  try {
    const response = await fetch('distance', {
      method: 'PUT',
      body: JSON.stringify({ rtt: Number(byId('rtt').value) }),
      signal,
    });
    if (!response.ok) throw new Error(String(response.status));
  } catch (error) {
    if (signal.aborted) throw error;
    throw new Mistake(
      'The server behind this page has stopped. Start it again: npm run www',
      'rtt',
    );
  }
  return {
    total: server.leaves,
    sync: forEach((who) => ({ url: `${server.origins[who]}/${name}` })),
    changed: async () => false,
    preflights: async () => (await fetch('preflights')).json(),
  };
}

/** @param {AbortSignal} signal @returns {Promise<Task>} */
async function taskOfOwn(signal) {
  takeLoginOutOfUrl();
  const { url } = parse(byId('url').value.trim());
  const auth = byId('user').value
    ? { username: byId('user').value, password: byId('password').value }
    : undefined;
  const { docs, updateSeq } = await lookAt(url, auth, signal);
  return {
    total: docs,
    sync: forEach(() => ({ url, auth })),
    changed: async () => (await lookAt(url, auth, signal)).updateSeq !== updateSeq,
  };
}

/** @param {(who: import('./words.js').Who) => Omit<import('./contestant.js').Sync, 'variant'>} sync @returns {import('./race.js').Job['sync']} */
function forEach(sync) {
  const one = (/** @type {import('./words.js').Who} */ who) => ({
    ...sync(who),
    variant: who,
    ...(byId('fails').checked && { fails: true }),
  });
  return { builtin: one('builtin'), tuned: one('tuned'), plugin: one('plugin') };
}

/** A password does not stay where it can be read. */
function takeLoginOutOfUrl() {
  try {
    const { url, auth } = parse(byId('url').value.trim());
    if (!auth) return;
    byId('url').value = url;
    byId('user').value = auth.username;
    byId('password').value = auth.password;
  } catch {
    // It is looked at again, and told about, when it is used.
  }
}

function showSource() {
  byId('embedded-fields').hidden = source() !== 'embedded';
  byId('own-fields').hidden = source() !== 'own';
  showMistake(undefined);
}

function showDistance() {
  const rtt = Number(byId('rtt').value);
  byId('rtt-value').textContent = `${rtt} ms`;
  byId('rtt-words').textContent = `A round trip takes ${rtt} ms, ${distance(rtt)}.`;
  byId('rtt').setAttribute('aria-valuetext', `${rtt} ms, ${distance(rtt)}`);
}

/** @returns {'embedded' | 'own'} */
function source() {
  return embedded && radios().find(({ checked }) => checked)?.value === 'embedded'
    ? 'embedded'
    : 'own';
}

/** @returns {HTMLInputElement[]} */
function radios() {
  return [...document.querySelectorAll('input[name=source]')].map(
    (input) => /** @type {HTMLInputElement} */ (input),
  );
}
