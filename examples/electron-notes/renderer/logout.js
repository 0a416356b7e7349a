// The logout dialog. It only deletes notes that the server has, or that the user has given up.
import { closeEditor, saveEdits } from './editor.js';
import { titleOf } from './notebook.js';
import { element, handle, whileDisabled } from './page.js';
import { explain } from './server.js';

/** After this time without progress, the user is told. A large upload may still be under way. */
const SILENCE_MS = 5000;

const dialog = element('logout-dialog');

let notebook;
let onLoggedOut;

/** Cancels the current try. */
let controller;

/** The listed documents that the server may have purged. */
let purgedIds = [];

export async function logOut(currentNotebook, callback) {
  notebook = currentNotebook;
  onLoggedOut = callback;
  // The dialog is modal, so the user cannot edit between the check and the deletion.
  dialog.showModal();
  await tryToLogOut();
}

/** @param {string[]} restoredIds Are uploaded even if the server has purged them. */
async function tryToLogOut(restoredIds = []) {
  controller = new AbortController();
  const { signal } = controller;
  const { sync } = notebook;
  show({ progress: 'Checking that the server has all notes…' });
  await saveEdits();
  const { result, problem } = await upload(sync, restoredIds, signal);
  if (signal.aborted) return;
  const ids = [...new Set([...(result?.missingOnRemote ?? []), ...(await sync.pendingIds())])];
  if (signal.aborted) return;
  if (result && ids.length === 0) await leave({ keepNotes: false });
  else show({ problem: problem ?? 'The server does not have these changes.', ids, result });
}

/** Resolves with the `result` of the comparison, or with the `problem` that has prevented it. */
async function upload(sync, restoredIds, signal) {
  if (sync.needsPassword) return { problem: 'Enter your password first, to check the notes.' };
  let timer;
  function restartTimer() {
    clearTimeout(timer);
    timer = setTimeout(() => {
      element('logout-problem').textContent = 'The server is slow, or does not respond.';
    }, SILENCE_MS);
  }
  function onProgress({ direction, checked, pending }) {
    if (direction !== 'push' || signal.aborted) return;
    const total = pending === null ? '' : ` of ${checked + pending}`;
    show({ progress: `Checked ${checked}${total} notes and files…` });
    restartTimer();
  }
  restartTimer();
  try {
    if (restoredIds.length > 0) await sync.repair({ signal, onProgress, doc_ids: restoredIds });
    return { result: await sync.repair({ signal, onProgress }) };
  } catch (error) {
    return { problem: `The upload failed. ${explain(error)}` };
  } finally {
    clearTimeout(timer);
  }
}

function show({ progress = '', problem = '', ids = [], result }) {
  purgedIds = result?.possiblyPurged ?? [];
  element('logout-progress').textContent = progress;
  element('logout-problem').textContent = problem;
  element('logout-notes').replaceChildren();
  for (const id of ids) {
    element('logout-notes').appendChild(document.createElement('li')).append(describe(id));
  }
  element('restore-notes').hidden = purgedIds.length === 0;
  // Without a comparison, the list may be incomplete.
  element('discard-notes').hidden = !result;
}

function describe(id) {
  const note = notebook.findNote(id);
  const file = note?.files?.find((candidate) => candidate.id === id);
  const title = note ? `“${titleOf(note)}”` : 'A deleted note or file';
  const reason =
    notebook.sync.refusals.get(id) ??
    (purgedIds.includes(id) ? 'may have been erased on the server' : 'not uploaded');
  return `${file ? `“${file.name}” in ` : ''}${title}: ${reason}`;
}

/** From here on, the logout cannot be cancelled. */
function leave({ keepNotes }) {
  controller.abort();
  return whileDisabled(dialog.querySelectorAll('button'), async () => {
    await closeEditor();
    try {
      if (!keepNotes) await notebook.destroy();
    } finally {
      dialog.close();
      show({});
      notebook = undefined;
      onLoggedOut();
    }
  });
}

handle(element('stay'), 'click', () => {
  controller.abort();
  dialog.close();
  show({});
});
handle(dialog, 'cancel', () => element('stay').click());
handle(element('keep-notes'), 'click', () => leave({ keepNotes: true }));
handle(element('restore-notes'), 'click', () => tryToLogOut(purgedIds));
handle(element('discard-notes'), 'click', () => leave({ keepNotes: false }));
