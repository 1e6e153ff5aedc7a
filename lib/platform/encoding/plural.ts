/**
 * English plurals, for messages with a count.
 *
 * @module
 */

/** Returns the form of a word that agrees with a count, such as `events` or `stay` for 2. */
export function inflect(count: number, singular: string, plural = `${singular}s`): string {
  return count === 1 ? singular : plural;
}

/** Formats a count with its noun, such as `2 events`. */
export function pluralize(count: number, noun: string): string {
  return `${count} ${inflect(count, noun)}`;
}
