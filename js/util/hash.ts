/**
 * Returns a 53-bit hash of a string. It is not cryptographic. The values are stored in `_local`
 * documents, so the algorithm must not change.
 */
export function hash(text: string): number {
  // Two 32-bit multiplicative hashes with different odd multipliers.
  let low = 0x9e3779b9;
  let high = 0x85ebca6b;
  for (let index = 0; index < text.length; index++) {
    const codeUnit = text.charCodeAt(index);
    low = Math.imul(low ^ codeUnit, 0x9e3779b1);
    high = Math.imul(high ^ codeUnit, 0x5f356495);
  }
  // Mix the halves, so that every input bit affects both.
  low = Math.imul(low ^ (low >>> 16), 0x85ebca6b) ^ Math.imul(high ^ (high >>> 13), 0xc2b2ae35);
  high = Math.imul(high ^ (high >>> 16), 0x85ebca6b) ^ Math.imul(low ^ (low >>> 13), 0xc2b2ae35);
  return (high & 0x1fffff) * 0x100000000 + (low >>> 0);
}
