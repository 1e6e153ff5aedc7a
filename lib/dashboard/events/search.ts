/**
 * A search of the user: filters, text, or both. Words with wildcards, such as `session.*.state`, are filters, of which
 * one has to match. Each other word has to be somewhere in the topic, the payload or the headers, in upper or lower
 * case.
 *
 * @module
 */
import { compileFilters, isLiteral } from "../../core/filter/filter.ts";
import { extractSearchableText, MAX_SEARCH_TERM_LENGTH, MAX_SEARCH_TERMS } from "../../protocols/hub/envelope.ts";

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
   * @param line its envelope
   */
  matches(topic: string, line: string): boolean;
}

/**
 * Reads the text of the search field.
 *
 * @throws {FilterError} If a word with wildcards is not a filter.
 */
export function parseSearch(query: string): Search {
  const words = query.split(/\s+/).filter((word) => word !== "");
  // In a longer text, a lone > or * is a character as any other.
  const isFilter = (word: string) => !isLiteral(word) && (word.length > 1 || words.length === 1);
  const filters = words.filter(isFilter);
  const terms = words.filter((word) => !isFilter(word));
  const patterns = terms.map(compileTerm);
  const matchesFilter = filters.length === 0 ? () => true : compileFilters(filters);
  return {
    filters,
    hasText: patterns.length > 0,
    texts: terms.map(findLongestLiteral).filter((text) => text !== "").slice(0, MAX_SEARCH_TERMS),
    matches(topic, line) {
      if (!matchesFilter(topic)) return false;
      const missing = patterns.filter((pattern) => !pattern.test(topic));
      if (missing.length === 0) return true;
      const payload = extractSearchableText(line);
      return missing.every((pattern) => pattern.test(payload));
    },
  };
}

/**
 * Makes an expression that finds a word in JSON. Programs put spaces around brackets, commas and colons as they like.
 * In a string, quotes and backslashes are escaped.
 */
function compileTerm(word: string): RegExp {
  const source = word.replace(/[:,{}[\]]+|["\\]|[\^$.*+?()|/]/g, (found, offset: number) => {
    if (found === '"') return String.raw`\\?"`;
    if (found === "\\") return String.raw`\\{1,2}`;
    if (!/[:,{}[\]]/.test(found)) return `\\${found}`;
    const punctuation = Array.from(found, (character) => character.replace(/[{}[\]]/, "\\$&")).join("\\s*");
    // Not at the start: a long run of spaces would be searched again from each of them.
    return `${offset === 0 ? "" : "\\s*"}${punctuation}${offset + found.length === word.length ? "" : "\\s*"}`;
  });
  return new RegExp(source, "iu");
}

/** Returns the longest part of a word that is the same in JSON, however a program writes it. */
function findLongestLiteral(word: string): string {
  const [longest] = word.split(/[:,{}[\]"\\]/).sort((a, b) => b.length - a.length);
  // Some characters have a length of 2, and must stay whole.
  return Array.from(longest).slice(0, MAX_SEARCH_TERM_LENGTH / 2).join("");
}
