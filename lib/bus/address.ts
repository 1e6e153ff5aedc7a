/**
 * Functions for the parts of an address that all backends have: a path, or a scheme and a colon.
 *
 * @module
 */

/**
 * Whether an address is certainly a path, because it does not begin like a scheme. Others can be paths, too: only the
 * backends know all schemes.
 *
 * @param address an address of a bus
 */
export function isPath(address: string): boolean {
  return address !== "" && !/^[a-z][a-z0-9+.-]+[:!]/i.test(address);
}

/**
 * Removes logins from the addresses in a text, so that it can be shown.
 *
 * @param text an address, or a text that may contain some. It may be from a client, and long
 */
export function withoutLogin(text: string): string {
  return text.replace(/\S+/g, (word) => {
    const scheme = word.indexOf("://");
    const login = word.lastIndexOf("@");
    return scheme > 0 && login > scheme ? `${word.slice(0, scheme + 3)}${word.slice(login + 1)}` : word;
  });
}

/**
 * Returns an address as an error shows it, also one that is not valid: in quotes, and without a user name and password.
 *
 * @param address any text
 */
export function quoteAddress(address: string): string {
  return JSON.stringify(address.replace(/^([a-z+-]*:)?(\/\/)?.*@/is, "$1$2"));
}
