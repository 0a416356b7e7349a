// Shows the files of a note. They may arrive later than the note does.
import { element, handle } from './page.js';

/** The types that get a preview. SVG is not among them, because it can contain scripts. */
const IMAGE_TYPES = ['image/gif', 'image/jpeg', 'image/png', 'image/webp'];

/** The labels for the states in which a file cannot be opened. */
const LABELS = { waiting: 'not downloaded yet', deleted: 'deleted' };

/** Identifies the files that are shown, so that they are not loaded again for each edit. */
let shownKey;

/** Counts the calls, so that a slow one does not replace the result of a later one. */
let latestCall = 0;

export function clearAttachments() {
  latestCall++;
  shownKey = undefined;
  for (const link of element('attachments').querySelectorAll('a')) URL.revokeObjectURL(link.href);
  element('attachments').replaceChildren();
}

/** Shows a download link for each file of a note, and a button that calls `onRemove(file)`. */
export async function showAttachments(notebook, note, onRemove) {
  if (!note?.files?.length) return clearAttachments();
  const call = ++latestCall;
  const files = (await notebook.withStates(note.files)).map((file) => ({
    ...file,
    label: LABELS[file.state] ?? notebook.sync.refusals.get(file.id),
  }));
  const key = JSON.stringify(files);
  if (key === shownKey) return;
  const contents = await Promise.all(
    files.map((file) => (file.state === 'stored' ? notebook.readFile(file) : undefined)),
  );
  if (call !== latestCall) return;

  clearAttachments();
  shownKey = key;
  for (const [index, file] of files.entries()) {
    const item = element('attachments').appendChild(document.createElement('li'));
    item.append(contents[index] ? createLink(file.name, contents[index]) : file.name);
    if (file.label) item.append(` (${file.label})`);
    const button = item.appendChild(document.createElement('button'));
    button.title = button.ariaLabel = `Remove ${file.name}`;
    handle(button, 'click', () => onRemove(file));
  }
}

function createLink(name, content) {
  // A blob URL has the app's origin. With its own type, an HTML file could run there as a page.
  const isImage = IMAGE_TYPES.includes(content.type);
  const type = isImage ? content.type : 'application/octet-stream';
  const href = URL.createObjectURL(new Blob([content], { type }));

  const link = Object.assign(document.createElement('a'), { href, download: name });
  if (isImage) link.append(Object.assign(new Image(), { src: href, alt: '' }));
  link.append(name);
  return link;
}
