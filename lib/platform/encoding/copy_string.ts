/**
 * Copies long-lived strings. V8 stores a substring as a slice of its parent string, which keeps the parent alive.
 *
 * @module
 */

/** Copies a string, so that the string it was sliced from can be garbage-collected. */
export function copyString(text: string): string {
  return ` ${text}`.slice(1);
}
