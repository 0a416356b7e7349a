// Shows the files of a note. They may arrive later than the note does.
import { element } from './page.js';

/** The types that get a preview. SVG is not among them, because it can contain scripts. */
const IMAGE_TYPES = ['image/gif', 'image/jpeg', 'image/png', 'image/webp'];

/** The labels for the states in which a file cannot be opened. */
const LABELS = { waiting: 'not downloaded yet', deleted: 'deleted' };

/** Identifies the files that are shown, so that they are not loaded again for each edit. */
let shownKey;

/** Shows a download link for each file of a note, or none if there is no note. */
export async function showAttachments(notebook, note) {
  const files = note?.files ? await notebook.withStates(note.files) : [];
  const key = JSON.stringify(files);
  if (key === shownKey) return;

  const items = [];
  for (const file of files) {
    const item = document.createElement('li');
    if (file.state === 'stored') item.append(createLink(file.name, await notebook.readFile(file)));
    else item.append(`${file.name} (${LABELS[file.state]})`);
    items.push(item);
  }
  for (const link of element('attachments').querySelectorAll('a')) URL.revokeObjectURL(link.href);
  element('attachments').replaceChildren(...items);
  shownKey = key;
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
