// Recognizes a page that a captive portal or a proxy has returned in place of an attachment.
import { type BinaryData, byteLengthOf, readBytes } from '../../platform/binary.js';

/** Enough for the first tag of a page, with some white space before it. */
const SNIFFED_BYTES = 100;

export async function startsAsHtml(data: BinaryData): Promise<boolean> {
  const start = await readBytes(data.slice(0, Math.min(SNIFFED_BYTES, byteLengthOf(data))));
  const text = Array.from(start, (byte) => String.fromCharCode(byte)).join('');
  return /^\s*<(?:!doctype )?html/i.test(text);
}
