// “Why is my sync slow?”: a panel below the race that asks the server of the form, and answers in words.
//
// Everything of it is here, its elements too. PouchDB is loaded when the button is pressed: the race keeps it in its
// workers.
import { diagnose } from '../tools/doctor/index.js';
import { Mistake } from './look.js';
import { showMistake, task } from './settings.js';
import { seconds } from './words.js';

const SCRATCH = 'fast-sync-doctor';

/** @type {any} */
const scope = globalThis;

const button = element('button', 'Find out');
const answer = element('div');

export function addDoctor() {
  const panel = element('section');
  const heading = element('h2', 'Why is my sync slow?');
  const about =
    'Checks the server, the network, the documents and this browser with about fifty requests. Nothing is written to the server.';
  panel.id = 'doctor';
  heading.id = 'doctor-title';
  panel.setAttribute('aria-labelledby', heading.id);
  answer.setAttribute('role', 'status');
  button.addEventListener('click', run);
  panel.append(heading, Object.assign(element('p', about), { className: 'hint' }), button, answer);
  document.getElementById('stage')?.append(panel);
}

async function run() {
  button.disabled = true;
  showMistake(undefined);
  try {
    const {
      sync: {
        plugin: { url, auth },
      },
    } = await task(new AbortController().signal);
    for (const name of ['pouchdb', 'pouchdb.indexeddb']) await load(`${name}.min.js`);
    const scratch = new scope.PouchDB(SCRATCH, { adapter: 'indexeddb' });
    try {
      const progress = (
        /** @type {{ step: number, steps: number, doing: string }} */ { step, steps, doing },
      ) => answer.replaceChildren(element('p', `${step} of ${steps}: measuring ${doing}.`));
      show(
        await diagnose(new scope.PouchDB(url, { skip_setup: true, auth }), { scratch, progress }),
      );
    } finally {
      await scratch.destroy();
    }
  } catch (/** @type {any} */ error) {
    answer.replaceChildren();
    showMistake(error instanceof Mistake ? error : new Mistake(error.message));
  } finally {
    button.disabled = false;
  }
}

/** @param {import('../tools/doctor/index.js').Diagnosis} diagnosis */
function show({ summary, findings, prediction }) {
  const list = element('ol');
  list.append(
    ...findings.map(({ text, advice }) => {
      const item = element('li');
      // The backticks are for a terminal.
      item.append(element('strong', text.replaceAll('`', '')), ` ${advice.replaceAll('`', '')}`);
      return item;
    }),
  );
  const { builtin, tuned, plugin } = prediction ?? {};
  answer.replaceChildren(
    findings.length ? list : element('p', summary),
    ...(prediction
      ? [
          element(
            'p',
            `In this browser, a first sync takes about ${seconds(builtin * 1000)} with PouchDB alone, ${seconds(tuned * 1000)} with batch_size: 1000, and ${seconds(plugin * 1000)} with pouchdb-fast-sync.`,
          ),
        ]
      : []),
  );
}

/** @param {string} name @returns {Promise<void>} */
function load(name) {
  if (document.querySelector(`script[src="${name}"]`)) return Promise.resolve();
  return new Promise((resolve, reject) => {
    const script = element('script');
    script.src = name;
    script.onload = () => resolve();
    script.onerror = () => {
      script.remove();
      reject(new Error(`${name} could not be loaded.`));
    };
    document.head.append(script);
  });
}

/** @param {string} name @param {string} [text] @returns {any} */
function element(name, text = '') {
  return Object.assign(document.createElement(name), { textContent: text });
}
