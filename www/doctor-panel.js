// The “Why is my sync slow?” panel, which runs pouchdb-doctor on the selected database.
// It loads PouchDB on demand, because the rest of the page uses PouchDB only in workers.
import { diagnose } from '../tools/doctor/index.js';
import { FormError } from './database-check.js';
import { byId, createElement } from './dom.js';
import { clearFormError, prepareSource, showFormError } from './form.js';
import { formatTime } from './format.js';
import { deleteLeftovers, withTemporaryDatabases } from './temporary-databases.js';

/** The temporary local database in which the doctor measures writes. */
const SCRATCH_DB_NAME = 'fast-sync-doctor';

const button = createElement('button', { onclick: runDiagnosis }, 'Find out');
const report = createElement('div');

/** Appends the panel to the page. */
export function addDoctorPanel() {
  const heading = createElement('h2', { id: 'doctor-title' }, 'Why is my sync slow?');
  const hint = createElement(
    'p',
    { className: 'hint' },
    'Checks the server, the network, the documents and this browser with about fifty requests. ' +
      'Nothing is written to the server.',
  );
  const panel = createElement('section', { id: 'doctor' }, heading, hint, button, report);
  panel.setAttribute('aria-labelledby', heading.id);
  report.setAttribute('role', 'status');
  byId('output').append(panel);
  deleteLeftovers([SCRATCH_DB_NAME]);
}

async function runDiagnosis() {
  button.disabled = true;
  clearFormError();
  try {
    const { urls, auth } = await prepareSource(new AbortController().signal);
    await loadScript('pouchdb.min.js');
    await loadScript('pouchdb.indexeddb.min.js');
    await withTemporaryDatabases([SCRATCH_DB_NAME], async () => {
      const scratch = new PouchDB(SCRATCH_DB_NAME, { adapter: 'indexeddb' });
      try {
        const db = new PouchDB(urls.plugin, { skip_setup: true, auth });
        showDiagnosis(await diagnose(db, { scratch, progress: showProgress }));
      } finally {
        await scratch.destroy();
      }
    });
  } catch (error) {
    report.replaceChildren();
    showFormError(error instanceof FormError ? error : new FormError(error.message));
  } finally {
    button.disabled = false;
  }
}

/** @type {import('../tools/doctor/index.js').DiagnoseOptions['progress']} */
function showProgress({ step, steps, doing }) {
  report.replaceChildren(createElement('p', {}, `${step} of ${steps}: measuring ${doing}.`));
}

/** @param {import('../tools/doctor/index.js').Diagnosis} diagnosis */
function showDiagnosis({ summary, findings, prediction }) {
  // Findings mark code with backticks, which are meant for a terminal.
  const stripBackticks = (/** @type {string} */ text) => text.replaceAll('`', '');
  const items = findings.map(({ text, advice }) => {
    const problem = createElement('strong', {}, stripBackticks(text));
    return createElement('li', {}, problem, ` ${stripBackticks(advice)}`);
  });
  report.replaceChildren(
    items.length > 0 ? createElement('ol', {}, ...items) : createElement('p', {}, summary),
  );
  if (!prediction) return;
  const { builtin, tuned, plugin } = prediction;
  const estimate =
    `In this browser, a first sync takes about ${formatTime(builtin * 1000)} with PouchDB alone, ` +
    `${formatTime(tuned * 1000)} with batch_size: 1000, ` +
    `and ${formatTime(plugin * 1000)} with pouchdb-fast-sync.`;
  report.append(createElement('p', {}, estimate));
}

/**
 * Loads a classic script, unless it has already been loaded.
 *
 * @param {string} src
 */
async function loadScript(src) {
  if (document.querySelector(`script[src="${src}"]`)) return;
  const script = createElement('script', { src });
  await new Promise((resolve, reject) => {
    script.onload = resolve;
    script.onerror = () => {
      script.remove();
      reject(new Error(`${src} could not be loaded.`));
    };
    document.head.append(script);
  });
}
