/**
 * Functions for the parts of an address that all backends have: a path, or a scheme and a colon.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import { getDenoRuntime } from "../../platform/runtime/deno.ts";

/**
 * Whether an address is certainly a path, because it does not begin like a scheme. Others can be paths, too: only the
 * backends know all schemes.
 */
export function isPath(address: string): boolean {
  return address !== "" && !/^(?:[A-Za-z][A-Za-z0-9+.-]+:|(?:unix|tcp)!)/.test(address);
}

/**
 * Removes the secrets from the addresses in a text, so that it can be shown: logins, queries and fragments.
 *
 * @param text an address, or any text that contains addresses; it may be long and untrusted
 */
export function redactSecrets(text: string): string {
  return text.replace(/\S+/g, (word) => {
    // A hub's URL is valid without its slashes, too.
    const scheme = /.:\/\/|\b(?:ws|http)s?:\/{0,2}/i.exec(word);
    if (scheme === null) return word;
    const start = scheme.index + scheme[0].length;
    // The punctuation of the sentence is not a part of the address.
    const end = word.length - (/["):,;]{1,3}$/.exec(word.slice(start))?.[0].length ?? 0);
    return word.slice(0, start) + redactAfterScheme(word.slice(start, end)) + word.slice(end);
  });
}

/** Returns an address as an error shows it, also one that is not valid: in quotes, and without its secrets. */
export function quoteAddress(address: string): string {
  const [scheme] = /^(?:[a-z+-]*:)?(?:\/\/)?/i.exec(address) ?? [""];
  return JSON.stringify(scheme + redactAfterScheme(address.slice(scheme.length)));
}

/** A query that names the database and the stream at a Unix socket of Redis. */
const PUBLIC_QUERY = /^\/[^?#@]*\?(?:(?:db|key)=[\w.:-]*(?:&|$))+$/;

/** Removes the secrets from the part of an address after its scheme. */
function redactAfterScheme(rest: string): string {
  if (PUBLIC_QUERY.test(rest)) return rest;
  const loginEnd = rest.lastIndexOf("@");
  const queryStart = rest.search(/[?#]./s);
  if (queryStart < 0) return rest.slice(loginEnd + 1);
  // Either the login has a question mark, or the query has an @. So each part may be a secret.
  return queryStart < loginEnd ? "…" : `${rest.slice(loginEnd + 1, queryStart + 1)}…`;
}

/**
 * Returns the path of a database.
 *
 * @param address `sqlite:FILE`
 * @throws {BusError} If the address names no file.
 */
export function parseDatabasePath(address: string): string {
  const path = address.slice("sqlite:".length);
  const createAddressError = (remedy: string) =>
    new BusError("invalid", `${quoteAddress(address)} is not the address of a SQLite bus: ${remedy}`);
  if (path === ":memory:") throw createAddressError("for a bus in memory, write mem:");
  if (path.startsWith("~/")) {
    throw createAddressError('the shell does not expand ~ after "sqlite:"; write $HOME instead');
  }
  if (/\?\w+=/.test(path)) throw createAddressError("it takes no options; write sqlite:FILE alone");
  // Other programs disagree on whether sqlite:///bus.db is in the root.
  if (path === "" || path.startsWith("//")) {
    throw createAddressError("write sqlite:bus.db, or sqlite:/var/lib/ollie/bus.db");
  }
  return path;
}

/**
 * Checks that a backend which uses the APIs of Deno runs there.
 *
 * @throws {BusError} In Node, Bun or a browser.
 */
export function checkDenoRuntime(address: string): void {
  if (getDenoRuntime() !== undefined) return;
  const reason = "such a bus needs Deno; use sqlite:FILE, or the URL of a hub";
  throw new BusError("unsupported", `cannot open ${quoteAddress(address)}: ${reason}`);
}

/**
 * Checks that this system can keep a bus in a directory.
 *
 * @throws {BusError} Outside Deno, and on Windows, which allows no colon in the name of an event's file.
 */
export function checkDirectorySupport(path: string): void {
  checkDenoRuntime(path);
  if (getDenoRuntime()?.build.os !== "windows") return;
  throw new BusError(
    "unsupported",
    `cannot use ${quoteAddress(path)} as a bus: on Windows, a bus cannot be a directory; write sqlite:FILE`,
  );
}
