// The JSON text of documents, and what it weighs.

/** @type {WeakMap<any, string>} */
const texts = new WeakMap();

/**
 * The JSON text of a document, kept as long as the document is: reading ahead
 * needs its size, and writing the text.
 * @param {any} doc
 */
export function textOf(doc) {
  let text = texts.get(doc);
  if (text === undefined) texts.set(doc, (text = JSON.stringify(doc)));
  return text;
}

/** The document was changed. @param {any} doc */
export function forgetText(doc) {
  texts.delete(doc);
}

/** Bytes as UTF-8: a Chinese character is one unit of a string, and three bytes. @param {string} text */
export function utf8Length(text) {
  let bytes = text.length;
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    if (unit > 0x7f) bytes += unit > 0x7ff && (unit < 0xd800 || unit > 0xdfff) ? 2 : 1;
  }
  return bytes;
}
