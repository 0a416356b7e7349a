// Shows the attachments of a note.
import { element } from './page.js';

/** The types that get a preview. SVG is not among them, because it can contain scripts. */
const IMAGE_TYPES = ['image/gif', 'image/jpeg', 'image/png', 'image/webp'];

/** Identifies the attachments that are shown, so that they are not loaded again for each edit. */
let shownKey;

/** Shows a download link for each attachment of a note, or none if there is no note. */
export async function showAttachments(notebook, note) {
  const attachments = Object.entries(note?._attachments ?? {});
  const key = JSON.stringify(attachments.map(([name, { digest }]) => [name, digest]));
  if (key === shownKey) return;

  const items = [];
  for (const [name, { content_type }] of attachments) {
    items.push(createItem(name, content_type, await notebook.getAttachment(note, name)));
  }
  for (const link of element('attachments').querySelectorAll('a')) URL.revokeObjectURL(link.href);
  element('attachments').replaceChildren(...items);
  shownKey = key;
}

function createItem(name, contentType, content) {
  // A blob URL has the app's origin. With its own type, an HTML file could run there as a page.
  const isImage = IMAGE_TYPES.includes(contentType);
  const type = isImage ? contentType : 'application/octet-stream';
  const href = URL.createObjectURL(new Blob([content], { type }));

  const link = Object.assign(document.createElement('a'), { href, download: name });
  if (isImage) link.append(Object.assign(new Image(), { src: href, alt: '' }));
  link.append(name);
  const item = document.createElement('li');
  item.append(link);
  return item;
}

/** Returns the attachments of a note together with new files. None of them is replaced. */
export function addFiles(note, files) {
  const attachments = { ...note._attachments };
  for (const file of files) {
    // CouchDB reserves names that start with an underscore.
    const fileName = file.name.replace(/^_/, '-');
    let name = fileName;
    for (let copy = 2; name in attachments; copy += 1) name = `${copy}-${fileName}`;
    attachments[name] = { content_type: file.type || 'application/octet-stream', data: file };
  }
  return attachments;
}
