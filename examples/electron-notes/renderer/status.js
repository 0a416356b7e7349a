// The status line, and the controls that get the sync going again.
import { titleOf } from './notebook.js';
import { element, showError } from './page.js';
import { explain } from './server.js';

const count = (number, noun) => `${number} ${noun}${number === 1 ? '' : 's'}`;

/** Shows the status of a notebook's sync, until the notebook is closed. */
export function showStatus(notebook) {
  const { sync, signal } = notebook;
  let pendingCount = 0;

  function show() {
    const { state, pendingUploads } = sync.status;
    pendingCount = pendingUploads ?? pendingCount;
    const pending = pendingCount ? `, ${count(pendingCount, 'change')} not uploaded` : '';
    element('status').textContent = describeState(sync.status) + pending + describeError(notebook);
    element('resume').hidden = !sync.needsPassword;
    element('retry').hidden = sync.needsPassword || !['offline', 'error'].includes(state);
  }

  /** The status only has a count while the sync runs. */
  async function countPending() {
    if (typeof sync.status.pendingUploads === 'number') return;
    try {
      pendingCount = (await sync.pendingIds()).length;
      if (!signal.aborted) show();
    } catch (error) {
      if (!signal.aborted) showError(error);
    }
  }

  function update() {
    show();
    countPending();
  }

  sync.addEventListener('status', update, { signal });
  notebook.addEventListener('change', update, { signal });
  update();
}

function describeState({ state, done, filesLeft }) {
  return {
    connecting: 'Connecting',
    syncing: filesLeft
      ? `Notes are ready, ${count(filesLeft.count, 'file')} to go`
      : `Syncing ${Math.floor(done * 100)} %`,
    'up-to-date': 'Up to date',
    offline: 'Offline',
    error: 'Sync failed',
    stopped: 'Sync is off',
  }[state];
}

function describeError(notebook) {
  const { state, error } = notebook.sync.status;
  if (!error || state === 'offline') return '';
  const note = error.id && notebook.findNote(error.id);
  return `. ${explain(error)}${note ? ` See “${titleOf(note)}”.` : ''}`;
}
