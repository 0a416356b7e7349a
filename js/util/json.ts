// Parsing, serializing and measuring JSON.
import { isRecord } from './guards.ts';

/** Parses a JSON object or array. Returns `undefined` for invalid JSON and for other values. */
export function parseJsonObject(text: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return isRecord(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the total length of the values as JSON, which approximates their size in bytes. */
export function totalJsonLength(values: readonly object[]): number {
  return values.reduce((sum, value) => sum + JSON.stringify(value).length, 0);
}

/** Returns the size of a string in UTF-8 bytes, without encoding it. */
export function utf8Length(text: string): number {
  if (!/[\u0080-\uffff]/.test(text)) return text.length;
  let byteCount = text.length;
  for (let index = 0; index < text.length; index++) {
    const codeUnit = text.charCodeAt(index);
    if (codeUnit <= 0x7f) continue;
    // A surrogate pair takes four bytes, which is two for each of its code units.
    const isSurrogate = codeUnit >= 0xd800 && codeUnit <= 0xdfff;
    byteCount += codeUnit > 0x7ff && !isSurrogate ? 2 : 1;
  }
  return byteCount;
}
