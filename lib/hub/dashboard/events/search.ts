/**
 * A search of the user: filters, text, or both. Words with wildcards, such as `session.*.state`, are filters, of which
 * one has to match. Each other word has to be somewhere in the topic, the payload or the headers, in upper or lower
 * case.
 *
 * @module
 */
import { compileFilters, isLiteral } from "../../../filter/filter.ts";
import { MAX_TEXT_CHARACTERS, MAX_TEXTS, searchedText } from "../../protocol/envelope.ts";

/** A search that can be applied to events. */
export interface Search {
  /** The filters. An event must match one of them, if there are any. */
  readonly filters: readonly string[];
  /** Whether it has other words. */
  readonly hasText: boolean;
  /** Texts for the hub to search for. Each event that matches contains all of them, and so may others. */
  readonly texts: readonly string[];
  /**
   * Whether an event matches.
   *
   * @param topic its topic
   * @param line its envelope
   */
  matches(topic: string, line: string): boolean;
}

/**
 * Reads the text of the search field.
 *
 * @throws {FilterError} If a word with wildcards is not a filter.
 */
export function parseSearch(typed: string): Search {
  const words = typed.split(/\s+/).filter((word) => word !== "");
  // In a longer text, a lone > or * is a character as any other.
  const isFilter = (word: string) => !isLiteral(word) && (word.length > 1 || words.length === 1);
  const filters = words.filter(isFilter);
  const sought = words.filter((word) => !isFilter(word));
  const patterns = sought.map(patternOf);
  const matchesFilter = filters.length === 0 ? () => true : compileFilters(filters);
  return {
    filters,
    hasText: patterns.length > 0,
    texts: sought.map(plainPartOf).filter((text) => text !== "").slice(0, MAX_TEXTS),
    matches(topic, line) {
      if (!matchesFilter(topic)) return false;
      const missing = patterns.filter((pattern) => !pattern.test(topic));
      if (missing.length === 0) return true;
      const payload = searchedText(line);
      return missing.every((pattern) => pattern.test(payload));
    },
  };
}

/**
 * Makes an expression that finds a word in JSON. Programs put spaces around brackets, commas and colons as they like.
 * In a string, quotes and backslashes are escaped.
 */
function patternOf(word: string): RegExp {
  const source = word.replace(/[:,{}[\]]+|["\\]|[\^$.*+?()|/]/g, (found, at: number) => {
    if (found === '"') return String.raw`\\?"`;
    if (found === "\\") return String.raw`\\{1,2}`;
    if (!/[:,{}[\]]/.test(found)) return `\\${found}`;
    const signs = Array.from(found, (sign) => sign.replace(/[{}[\]]/, "\\$&")).join("\\s*");
    // Not at the start: a long run of spaces would be searched again from each of them.
    return `${at === 0 ? "" : "\\s*"}${signs}${at + found.length === word.length ? "" : "\\s*"}`;
  });
  return new RegExp(source, "iu");
}

/** Returns the longest part of a word that is the same in JSON, however a program writes it. */
function plainPartOf(word: string): string {
  const [longest] = word.split(/[:,{}[\]"\\]/).sort((a, b) => b.length - a.length);
  // Some characters have a length of 2, and must stay whole.
  return Array.from(longest).slice(0, MAX_TEXT_CHARACTERS / 2).join("");
}
