/**
 * Copies texts that are kept for long. An engine can store a part of a text as a reference to the whole text, which
 * then stays in memory as long as the part.
 *
 * @module
 */

/** Copies a text, so that the longer text that it was a part of can leave the memory. */
export function ownText(text: string): string {
  return ` ${text}`.slice(1);
}
