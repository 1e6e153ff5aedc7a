/**
 * Parses JSON from other programs: with limits on its nesting and its parts, and with its numbers as they were written.
 *
 * @module
 */
import { tryOrUndefined } from "../runtime/errors.ts";

/**
 * Maximum levels of nesting of a JSON value that is stored, or sent to other programs. A JSON parser recurses for
 * each level, so its stack overflows at some thousands of them.
 */
export const MAX_VALUE_DEPTH = 500;

/**
 * Maximum characters outside of strings in a JSON value that is stored or sent. A server cannot do anything else while
 * it parses JSON, and a million brackets take it 75 ms.
 */
const MAX_VALUE_SYNTAX_CHARACTERS = 1024 * 1024;

/** The limits of depth and syntax characters for JSON that wraps a stored value, for example in an envelope. */
const MAX_DEPTH = MAX_VALUE_DEPTH + 10;
const MAX_SYNTAX_CHARACTERS = MAX_VALUE_SYNTAX_CHARACTERS + 16 * 1024;

/**
 * Maximum levels of nesting of a value in the JSON that Ollie writes. Rust's serde_json takes 128 levels, and so does
 * jq 1.6 if they are objects. The rest is for envelopes.
 */
const MAX_PORTABLE_DEPTH = 100;

/** Has a 1 at the code of each character that JSON can have outside of strings. */
const SYNTAX_CHARACTERS = new Uint8Array(128);
for (const character of "\t\n\r +-.0123456789,:[]{}Eaeflnrstu") SYNTAX_CHARACTERS[character.charCodeAt(0)] = 1;

/**
 * Parses JSON so that `JSON.stringify` writes its numbers as they were: 12345678901234567890 does not fit a double.
 * Where the platform lacks `JSON.rawJSON`, numbers are doubles.
 *
 * Use this only to look into a value, or to nest it in another. It makes an object for each number that JavaScript
 * would change, which takes 0.3 s for 1 MB of them. {@linkcode keepJsonText} is faster, and exact on each platform.
 *
 * @throws {SyntaxError} If the text is not JSON, or is too complex.
 */
export function parseJson(text: string): unknown {
  const plain = parsePlainJson(text);
  // TypeScript's types lack `rawJSON`, and JSR refuses a package that adds to global types.
  const { rawJSON } = JSON as { rawJSON?(text: string): unknown };
  if (rawJSON === undefined || canRoundTripNumbers(text)) return plain;
  return JSON.parse(text, (_name, value, context?: { readonly source?: string }) => {
    // WORKAROUND(Deno 2.9.6): V8 15.0 can misread a name that has an escape. The field then has no source. Deno 2.9.10
    // reads it right.
    const source = typeof value === "number" ? context?.source : undefined;
    return source === undefined || source === String(value) ? value : rawJSON(source);
  });
}

/**
 * Parses JSON as `JSON.parse` does, but with a limit on its nesting and on its parts.
 *
 * @throws {SyntaxError} If the text is not JSON, or is too complex.
 */
export function parsePlainJson(text: string): unknown {
  if (isTooComplex(text, MAX_DEPTH, MAX_SYNTAX_CHARACTERS)) {
    throw new SyntaxError(
      `it is too complex: ${MAX_DEPTH} levels and ${MAX_SYNTAX_CHARACTERS} characters outside of strings are allowed`,
    );
  }
  return JSON.parse(text);
}

/** A whole number or word of JSON. */
const SCALAR_PATTERN = /^(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null)$/;

/** The start of an array, up to its first string or object, or to the comma or bracket after its first other value. */
const ARRAY_START_PATTERN =
  /^\[[\s[]*(?:["{]|(?:(?:-?\d[\d.]*(?:e[+-]?\d+)?|true|false|null)\s*)?(?:,|\]\s*(?:[,\]]|$)))/i;

/**
 * Parses a text that may be JSON, or may be plain text. A failed `JSON.parse` costs 15 µs for its exception, so this
 * first looks at both ends of the text.
 *
 * @returns `undefined` if the text is not JSON
 */
export function tryParseJson(text: string): { readonly value: unknown } | undefined {
  return mayBeJson(text.trim()) ? tryOrUndefined(() => ({ value: JSON.parse(text) })) : undefined;
}

/** Whether a text begins and ends as JSON does. Few texts do so and are not JSON. */
function mayBeJson(text: string): boolean {
  switch (text[0]) {
    case "{":
      return text.endsWith("}") && /^\{\s*["}]/.test(text);
    case "[":
      return text.endsWith("]") && ARRAY_START_PATTERN.test(text);
    case '"':
      return findStringEnd(text, 0) === text.length - 1;
    default:
      return SCALAR_PATTERN.test(text);
  }
}

/** A JSON value as text, which keeps each digit of its numbers. {@linkcode stringifyJson} writes it. */
export class JsonText {
  /** The text, without white space. */
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/**
 * Writes a value as `JSON.stringify` does.
 *
 * @param value a JSON value or a {@linkcode JsonText}
 */
export function stringifyJson(value: unknown): string {
  return value instanceof JsonText ? value.text : JSON.stringify(value);
}

/**
 * Writes a value for other programs. {@linkcode replaceLoneSurrogates} may change its strings, so it is not for
 * payloads.
 *
 * @param value a JSON value or a {@linkcode JsonText}
 */
export function formatPortableJson(value: unknown): string {
  return replaceLoneSurrogates(stringifyJson(value));
}

/** An escaped backslash, an escaped surrogate pair, or else half of a pair as the first group. */
const SURROGATE_ESCAPE = /\\(?:\\|ud[89ab]..\\ud[c-f]..|(ud[89a-f]..))/gi;

/**
 * Replaces each escape of half of a surrogate pair by that of U+FFFD. JSON allows `"\ud83d"`, but jq and serde_json
 * refuse it, and Python cannot print it.
 */
export function replaceLoneSurrogates(json: string): string {
  if (!/\\ud[89a-f]/i.test(json)) return json;
  return json.replace(SURROGATE_ESCAPE, (escape, loneSurrogate) => loneSurrogate === undefined ? escape : "\\ufffd");
}

/** Whether strict parsers take the nesting and the numbers of a JSON text. Go and serde_json refuse `1e999`. */
export function fitsParserLimits(json: string): boolean {
  return !isTooComplex(json, MAX_PORTABLE_DEPTH) && everyNumber(json, (literal) => Number.isFinite(Number(literal)));
}

/** Whether strict parsers take a JSON text as it is. */
export function isPortableJson(json: string): boolean {
  return fitsParserLimits(json) && replaceLoneSurrogates(json) === json;
}

/**
 * Returns a part of parsed JSON so that {@linkcode stringifyJson} writes it with the characters that it had.
 *
 * @param readText returns the JSON of the part
 * @returns a {@linkcode JsonText} for a number, an array or an object; otherwise the part itself
 */
export function keepJsonText(part: unknown, readText: () => string | undefined): unknown {
  const mayChange = typeof part === "number" || (typeof part === "object" && part !== null);
  return mayChange ? new JsonText(minifyJson(readText() ?? "")) : part;
}

/**
 * Whether JSON is nested deeper than a limit, or takes long to parse. For text that is not JSON, this is whether
 * `JSON.parse` would take long to find that out.
 *
 * @param limit maximum levels of nested arrays and objects
 * @param maxSyntaxCharacters maximum number of characters outside of strings
 */
export function isTooComplex(text: string, limit: number, maxSyntaxCharacters = MAX_VALUE_SYNTAX_CHARACTERS): boolean {
  if (text.length <= 2 * limit || !/^\s*[[{]/.test(text)) return false;
  // A long list of numbers has few brackets. To count them takes a hundredth of the time that the loop takes.
  const isFlat = hasAtMostOccurrences(text, "[", limit / 2) && hasAtMostOccurrences(text, "{", limit / 2);
  if (isFlat && text.length <= maxSyntaxCharacters) return false;
  let depth = 0;
  let syntaxCharacters = 0;
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code === QUOTE) index = findStringEnd(text, index);
    else if (++syntaxCharacters > maxSyntaxCharacters || (isOpeningBracket(code) && ++depth > limit)) return true;
    // `JSON.parse` reads no further than the end of the value, or a character that is not JSON.
    else if (SYNTAX_CHARACTERS[code] !== 1 || (isClosingBracket(code) && --depth === 0)) return false;
  }
  return false;
}

function hasAtMostOccurrences(text: string, character: string, limit: number): boolean {
  let index = -1;
  for (let count = 0; count <= limit; count++) if ((index = text.indexOf(character, index + 1)) < 0) return true;
  return false;
}

const SPACE = 32;
const COMMA = 44;
const COLON = 58;
const BACKSLASH = 92;

/**
 * Visits each field with its value as it is written, without white space around it.
 *
 * @param text the JSON of an object, which has been parsed
 * @param visit also gets the index after the field. It returns `true` to skip all further fields
 */
export function visitRawFields(
  text: string,
  visit: (name: string, json: string, end: number) => boolean | void,
): void {
  let name = "";
  /** Where the value of the current field begins; `undefined` before its colon. */
  let start: number | undefined;
  let depth = 0;
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code === QUOTE) {
      const end = findStringEnd(text, index);
      if (start === undefined) name = text.slice(index + 1, end);
      index = end;
    } else if (isOpeningBracket(code)) {
      depth++;
    } else if (depth > 1) {
      if (isClosingBracket(code)) depth--;
    } else if (code === COLON) {
      start = index + 1;
    } else if (start !== undefined && (code === COMMA || isClosingBracket(code))) {
      if (visit(name.includes("\\") ? JSON.parse(`"${name}"`) : name, text.slice(start, index).trim(), index)) return;
      start = undefined;
    }
  }
}

/**
 * Returns the value of a field as it is written.
 *
 * @param text the JSON of an object, which has been parsed
 * @returns the text of the value, without white space around it; `undefined` if there is no such field
 */
export function extractRawField(text: string, name: string): string | undefined {
  let found: string | undefined;
  visitRawFields(text, (other, json, end) => {
    if (other !== name) return false;
    found = json;
    // As in JSON.parse, the last of several fields with one name counts. A search is faster than a visit.
    return !text.includes(name, end) && !text.includes("\\", end);
  });
  return found;
}

/**
 * Removes the white space around the values in JSON.
 *
 * @param text the JSON text, which has been parsed
 */
export function minifyJson(text: string): string {
  let minified = "";
  let start = 0;
  for (let space; (space = findSpace(text, start)) >= 0; start = space + 1) minified += text.slice(start, space);
  return minified + text.slice(start);
}

/** Whether a JSON text has no white space outside of its strings. */
export function isMinifiedJson(text: string): boolean {
  return findSpace(text, 0) < 0;
}

/** Returns the index of the next white space outside of strings; -1 if there is none. `start` is outside, too. */
function findSpace(text: string, start: number): number {
  for (let index = start; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code === QUOTE) index = findStringEnd(text, index);
    else if (code <= SPACE) return index;
  }
  return -1;
}

// Finds out whether JavaScript changes the numbers of JSON: it has no number 12345678901234567890, and writes 1.0 as 1.

/** The code of the character that begins and ends a string. */
export const QUOTE = 34;

const MINUS = 45;
const ZERO = 48;
const NINE = 57;

/** Number of digits that a double always preserves. */
const SAFE_DIGITS = 15;

/** Whether JavaScript writes each number of a JSON text as the text has it. */
function canRoundTripNumbers(text: string): boolean {
  return everyNumber(text, (literal) => String(Number(literal)) === literal);
}

/** Whether each number of a JSON text passes a test. Short integers are not tested. */
function everyNumber(text: string, predicate: (literal: string) => boolean): boolean {
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code === QUOTE) {
      index = findStringEnd(text, index);
    } else if (code === MINUS || isDigit(code)) {
      const start = index;
      while (isNumberCharacter(text.charCodeAt(index + 1))) index++;
      if (!isShortInteger(text, start, index + 1) && !predicate(text.slice(start, index + 1))) return false;
    }
  }
  return true;
}

/**
 * Finds the end of a string in JSON.
 *
 * @param quote the position of the quote that begins the string
 * @returns the position of the quote that ends it
 */
function findStringEnd(text: string, quote: number): number {
  // This is fast for long strings without a quote, such as base64.
  const next = text.indexOf('"', quote + 1);
  if (next >= 0 && text.charCodeAt(next - 1) !== BACKSLASH) return next;
  for (let index = quote + 1; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code === QUOTE) return index;
    if (code === BACKSLASH) index++;
  }
  return text.length;
}

/** Whether a character outside of strings begins an array or an object. */
function isOpeningBracket(code: number): boolean {
  return code === 91 || code === 123;
}

/** Whether a character outside of strings ends an array or an object. */
function isClosingBracket(code: number): boolean {
  return code === 93 || code === 125;
}

function isDigit(code: number): boolean {
  return code >= ZERO && code <= NINE;
}

/** Whether a character can be part of a number: a digit, or one of `+-.Ee`. */
function isNumberCharacter(code: number): boolean {
  return isDigit(code) || code === MINUS || code === 43 || code === 46 || code === 69 || code === 101;
}

/** Whether a number is only digits, so few that JavaScript keeps them. Most numbers are. */
function isShortInteger(text: string, start: number, end: number): boolean {
  if (end - start > SAFE_DIGITS) return false;
  for (let index = start; index < end; index++) if (!isDigit(text.charCodeAt(index))) return false;
  return true;
}
