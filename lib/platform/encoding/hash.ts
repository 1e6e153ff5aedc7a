/**
 * Fast hashes, for names of files, numbers of qids and reply topics. They are not cryptographic.
 *
 * @module
 */

/**
 * Returns two 32-bit hashes of a text. Multiplications spread each character, and `mixBits` makes each bit depend on
 * all others, as in MurmurHash3.
 */
export function computeHashPair(text: string): [number, number] {
  let a = 0x9e3779b9;
  let b = 0x243f6a88;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    a = Math.imul(a ^ code, 0x85ebca6b);
    a ^= a >>> 15;
    b = Math.imul(b ^ code, 0xc2b2ae35);
    b ^= b >>> 13;
  }
  return [mixBits(a ^ text.length), mixBits(b ^ a)];
}

function mixBits(hash: number): number {
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
