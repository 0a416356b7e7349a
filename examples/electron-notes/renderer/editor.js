// The editor for the open note.
import { clearAttachments, showAttachments } from './attachments.js';
import { onNoteChosen, showList } from './list.js';
import { confirmDeletion, element, handle, resetField, showError } from './page.js';
import { createQueue } from './queue.js';

/** Each save creates a revision, so the keystrokes of this period are saved together. */
const SAVE_DELAY_MS = 1000;

const textArea = element('text');

/**
 * Runs the user's actions in their order, so that each starts from the revision that the last one
 * has saved. Only their writes may wait for the database here, or a sync would delay each click.
 */
const enqueue = createQueue();

let notebook;

/** The revision that the text area is based on, if a note is open. */
let openNote;
let hasUnsavedText = false;
let saveTimer;

/** Shows a notebook, and saves the text that was left unsaved when its window was closed. */
export function openEditor(newNotebook) {
  notebook = newNotebook;
  notebook.addEventListener('change', scheduleRefresh);
  notebook.sync.addEventListener('refusals', scheduleRefresh);
  return enqueue(async () => {
    await notebook.open(showError);
    const draft = JSON.parse(localStorage.getItem(draftKey()));
    if (!draft) return;
    show(draft);
    hasUnsavedText = true;
    await saveText();
  });
}

/** Resolves once everything that the user has entered is in the local database. */
export const saveEdits = () => enqueue(saveText);

/** Saves the open note, and closes the notebook. If saving fails, the editor stays open. */
export function closeEditor() {
  return enqueue(async () => {
    await saveText();
    const closing = notebook.close();
    notebook = undefined;
    show(undefined);
    refresh();
    await closing;
  });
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
  enqueue(refresh).catch(showError);
}

function refresh() {
  const versions = notebook?.versionsOf(openNote?._id) ?? [];
  const isOutdated = openNote && !versions.some(isOpen);
  // Unsaved text is never replaced. Saving it creates a conflict, which keeps both edits.
  if (isOutdated && !hasUnsavedText) show(versions[0]);
  element('conflict').hidden = versions.length < 2;
  showList(notebook?.list() ?? [], isOpen);
  showAttachments(notebook, openNote, removeFile).catch(showError);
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
  } else {
    clearAttachments();
  }
}

async function switchTo(note) {
  await saveText();
  if (!isOpen(note)) show(note);
  // If the note has changed since it was listed, this shows its new revision.
  refresh();
  textArea.focus();
}

/** A remote change can close a note while a dialog is shown. */
function assertStillOpen(note) {
  if (!note || note._id !== openNote?._id)
    throw new Error('The note was deleted on another device.');
}

async function removeFile({ id, name }) {
  const note = openNote;
  if (!(await confirmDeletion(`Delete “${name}”?`, 'It will be deleted on all of your devices.')))
    return;
  await enqueue(async () => {
    assertStillOpen(note);
    const { files = [] } = openNote;
    await save({ files: files.filter((file) => file.id !== id) });
    await notebook.removeUnusedFiles(files);
  });
}

handle(textArea, 'input', () => {
  hasUnsavedText = true;
  saveTimer ??= setTimeout(() => {
    saveTimer = undefined;
    saveEdits().catch(showError);
  }, SAVE_DELAY_MS);
  storeDraft();
});

onNoteChosen((note) => enqueue(() => switchTo(note)));

handle(element('new-note'), 'click', () =>
  enqueue(async () => switchTo(await notebook.save({ _id: crypto.randomUUID(), text: '' }))),
);

handle(element('attach'), 'click', () => element('files').click());

handle(element('files'), 'change', ({ target }) => {
  const files = [...target.files];
  target.value = '';
  return enqueue(async () => {
    assertStillOpen(openNote);
    for (const file of files) {
      const saved = await notebook.saveFile(file);
      await save({ files: [...(openNote.files ?? []), saved] });
    }
  });
});

handle(element('delete-note'), 'click', async () => {
  // A remote change can replace the open note while the dialog is shown. That edit is then kept.
  const note = await enqueue(() => saveText().then(() => openNote));
  if (!note) return;
  const [question, effect] =
    notebook.versionsOf(note._id).length > 1
      ? ['Delete this version?', 'Its files move to a version that you keep.']
      : ['Delete this note?', 'It will be deleted with its files, on all of your devices.'];
  if (await confirmDeletion(question, effect)) await enqueue(() => notebook.remove(note));
});
