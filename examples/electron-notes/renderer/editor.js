// The list of notes, and the editor for the open note.
import { showAttachments } from './attachments.js';
import { titleOf } from './notebook.js';
import { element, handle, resetField, showError } from './page.js';

/** Each save creates a revision, so the keystrokes of this period are saved together. */
const SAVE_DELAY_MS = 1000;

/** A first sync brings thousands of changes in a few seconds, too many to show one by one. */
const REFRESH_DELAY_MS = 200;

const textArea = element('text');

let notebook;
let feed;
let listedNotes = [];

/** The revision that the text area is based on, if a note is open. */
let openNote;
let hasUnsavedText = false;
let noteToDelete;

let saveTimer;
let refreshTimer;
let lastTask = Promise.resolve();

/** Shows a notebook, and saves the text that was left unsaved when its window was closed. */
export function openEditor(newNotebook) {
  notebook = newNotebook;
  feed = notebook.watch().on('change', scheduleRefresh).on('error', showError);
  return enqueue(async () => {
    const draft = JSON.parse(localStorage.getItem(draftKey()));
    if (draft) {
      show(draft);
      hasUnsavedText = true;
      await saveText();
    }
    await refresh();
  });
}

/** Resolves once everything that the user has entered is in the local database. */
export const saveEdits = () => enqueue(saveText);

/**
 * Saves the open note, awaits `beforeClose()`, and removes the notes from the page. The user cannot
 * edit meanwhile. If anything fails, the editor stays open.
 */
export function closeEditor(beforeClose) {
  return enqueue(async () => {
    element('workspace').inert = true;
    try {
      await saveText();
      await beforeClose?.();
      feed.cancel();
      notebook = undefined;
      show(undefined);
      await refresh();
    } finally {
      element('workspace').inert = false;
    }
  });
}

/** Runs tasks one at a time, so that each starts from the revision that the last one has saved. */
function enqueue(task) {
  const result = lastTask.then(task);
  lastTask = result.catch(() => {});
  return result;
}

const draftKey = () => `draft ${notebook.id}`;

/** A closing window does not wait for IndexedDB, whereas localStorage is synchronous. */
function storeDraft() {
  localStorage.setItem(draftKey(), JSON.stringify({ ...openNote, text: textArea.value }));
}

async function save(fields) {
  const text = textArea.value;
  openNote = await notebook.save({ ...openNote, ...fields, text });
  hasUnsavedText = textArea.value !== text;
  if (hasUnsavedText) storeDraft();
  else localStorage.removeItem(draftKey());
}

async function saveText() {
  while (hasUnsavedText) await save();
}

function scheduleRefresh() {
  refreshTimer ??= setTimeout(() => {
    refreshTimer = undefined;
    enqueue(refresh).catch(showError);
  }, REFRESH_DELAY_MS);
}

async function refresh() {
  listedNotes = (await notebook?.list()) ?? [];
  const versions = listedNotes.filter(({ _id }) => _id === openNote?._id);
  const isOutdated = openNote && !versions.some(isOpen);
  // Unsaved text is never replaced. Saving it creates a conflict, which keeps both edits.
  if (isOutdated && !hasUnsavedText) show(versions[0]);
  element('conflict').hidden = versions.length < 2;
  showList();
  await showAttachments(notebook, openNote);
}

const isOpen = ({ _id, _rev }) => _id === openNote?._id && _rev === openNote._rev;

function show(note) {
  const { selectionStart, selectionEnd, scrollTop } = textArea;
  const isSameDocument = note?._id === openNote?._id;
  openNote = note;
  element('editor').hidden = !note;
  resetField(textArea, note?.text);
  if (isSameDocument) {
    textArea.setSelectionRange(selectionStart, selectionEnd);
    textArea.scrollTop = scrollTop;
  }
}

/** Reuses the buttons, because replacing them would drop the focus and a click in progress. */
function showList() {
  const list = element('list');
  while (list.children.length > listedNotes.length) list.lastChild.remove();
  const versionsById = Map.groupBy(listedNotes, ({ _id }) => _id);
  const buttons = [...list.children];
  for (const [index, note] of listedNotes.entries()) {
    const button = buttons[index] ?? list.appendChild(document.createElement('button'));
    const prefix = versionsById.get(note._id).length > 1 ? 'Conflict: ' : '';
    button.value = index;
    button.textContent = prefix + titleOf(note);
    button.ariaCurrent = String(isOpen(note));
  }
}

async function switchTo(note) {
  await saveText();
  show(note);
  textArea.focus();
  await refresh();
}

handle(textArea, 'input', () => {
  hasUnsavedText = true;
  saveTimer ??= setTimeout(() => {
    saveTimer = undefined;
    saveEdits().catch(showError);
  }, SAVE_DELAY_MS);
  storeDraft();
});

handle(element('list'), 'click', async ({ target }) => {
  const note = listedNotes[target.value];
  if (note && !isOpen(note)) await enqueue(() => switchTo(note));
});

handle(element('new-note'), 'click', () =>
  enqueue(async () => switchTo(await notebook.save({ _id: crypto.randomUUID(), text: '' }))),
);

handle(element('attach'), 'click', () => element('files').click());

handle(element('files'), 'change', ({ target }) => {
  const files = [...target.files];
  target.value = '';
  return enqueue(async () => {
    if (!openNote) throw new Error('The note was deleted on another device.');
    for (const file of files) {
      const saved = await notebook.saveFile(file);
      await save({ files: [...(openNote.files ?? []), saved] });
    }
  });
});

handle(element('delete-note'), 'click', async () => {
  await saveEdits();
  // A remote change can replace the open note while the dialog is shown.
  noteToDelete = openNote;
  element('delete-dialog').showModal();
});

handle(element('confirm-delete'), 'click', () => {
  element('delete-dialog').close();
  return enqueue(() => notebook.remove(noteToDelete));
});
