/**
 * Packs many names of events into little text: of each name, only the difference from the previous one is stored.
 * Successive names of one topic differ in a few digits, so a name takes about ten bytes in place of sixty.
 *
 * @module
 */

/** Separates names. No file name contains it. */
const SEPARATOR = "/";

/**
 * Maximum length of a name in characters. A file name has 255 bytes at most, but in damaged text each name could double
 * the one before.
 */
const MAX_NAME = 1000;

/**
 * Packs names.
 *
 * @param names names of events; the more alike successive names are, the shorter is the text
 */
export function packNames(names: readonly string[]): string {
  let before = "";
  return names.map((name) => {
    const longest = Math.min(name.length, before.length);
    let prefix = 0;
    while (prefix < longest && name[prefix] === before[prefix]) prefix++;
    let suffix = 0;
    while (suffix < longest - prefix && name.at(-1 - suffix) === before.at(-1 - suffix)) suffix++;
    before = name;
    return `${prefix.toString(36)}.${suffix.toString(36)}.${name.slice(prefix, name.length - suffix)}`;
  }).join(SEPARATOR);
}

/**
 * Unpacks names.
 *
 * @param text text from {@linkcode packNames}
 * @param maxNames maximum number of names; the rest is ignored
 */
export function unpackNames(text: string, maxNames?: number): string[] {
  let before = "";
  return text.split(SEPARATOR, maxNames).map((part) => {
    const [, prefix = "0", suffix = "0", middle = ""] = /^([0-9a-z]+)\.([0-9a-z]+)\.(.*)$/s.exec(part) ?? [];
    const end = before.slice(before.length - parseInt(suffix, 36));
    return before = (before.slice(0, parseInt(prefix, 36)) + middle + end).slice(0, MAX_NAME);
  });
}
