/** FNV-1a hash of the text, {@link mix mixed} with the number. An integer below 2^32. */
export function hash(text: string, number: number): number {
  let h = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) h = Math.imul(h ^ text.charCodeAt(i), 0x01000193);
  return mix(h, number);
}

/**
 * Mixes a number into a hash, with the finalizer of MurmurHash3 (A. Appleby). An integer below
 * 2^32.
 */
export function mix(hash: number, number: number): number {
  let h = hash ^ Math.imul(number | 0, 0x9e3779b1);
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}
