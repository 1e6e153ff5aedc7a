/**
 * Detects the wildcards of other programs.
 *
 * `color/#` and `color*` are valid filters that match only themselves. A user nearly always means a pattern, and would
 * wait for ever, or erase nothing. So the interfaces refuse them, unless a backslash comes first.
 *
 * @module
 */
import { FilterError } from "./filter_error.ts";

/**
 * Reads a filter that a user has written. The caller checks that it is valid.
 *
 * @returns the filter without the backslash that escapes it
 * @throws {FilterError} If it has a wildcard of another program, and is not escaped.
 */
export function unescapeFilter(text: string): string {
  const hint = explainForeignWildcard(text.replace(/^\\+/, ""));
  if (hint === undefined) return text;
  if (text.startsWith("\\")) return text.slice(1);
  throw new FilterError(`${hint}, or '\\${text}' for a topic of that name`);
}

/**
 * Reads a filter of a program, as {@linkcode unescapeFilter} does. But its id is data, such as a search term, and may
 * have any character.
 *
 * @throws {FilterError} If it has a wildcard of another program before its id, and is not escaped.
 */
export function unescapeProgramFilter(text: string): string {
  if (!/[*+#]/.test(text)) return text;
  const [beforeId] = text.split(/(?<=:)/, 1);
  return text.startsWith("\\") || explainForeignWildcard(beforeId) !== undefined ? unescapeFilter(text) : text;
}

/** Returns the text that {@linkcode unescapeFilter} and {@linkcode unescapeProgramFilter} read as a filter. */
export function escapeFilter(filter: string): string {
  return explainForeignWildcard(filter.replace(/^\\+/, "")) === undefined ? filter : `\\${filter}`;
}

/**
 * Explains a filter that has a wildcard of MQTT or of a shell.
 *
 * @returns the mistake and the right filter; `undefined` if there is no such wildcard
 */
function explainForeignWildcard(filter: string): string | undefined {
  const describeMistake = (wildcard: string) =>
    `in the filter ${JSON.stringify(filter)}, ${wildcard} is not a wildcard`;
  const levels = filter.split(/[./]/);
  const mqttWildcard = levels.find((level) => level === "+" || level === "#");
  if (mqttWildcard !== undefined) {
    // As the MQTT server does, write an empty level as `%`.
    const segments = levels.map((level, index) =>
      level === "#" && index === levels.length - 1 ? ">" : level === "#" || level === "+" ? "*" : level || "%"
    );
    return `${describeMistake(mqttWildcard)}: dots separate segments, * matches one segment, and > matches the rest; ` +
      `write '${segments.join(".")}'`;
  }
  if (!/[^.:]\*|\*[^.]/.test(filter)) return undefined;
  return `${describeMistake("*")}: a wildcard must be a whole segment, or follow a colon; ` +
    "write a filter such as 'color.>'";
}
