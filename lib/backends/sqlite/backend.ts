/**
 * Describes the SQLite backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import { quoteAddress } from "../../core/bus/address.ts";
import type { Backend } from "../../core/bus/backend.ts";
import { BusError } from "../../platform/errors/bus_error.ts";

/** A SQLite database as a bus. */
export const sqlite: Backend<{ readonly sync?: boolean }> = {
  name: "sqlite",
  summary: "a database in one file, which needs nothing running",
  addresses: ["sqlite:FILE"],
  pattern: /^sqlite:/,
  description:
    `An event is a row of a SQLite database. That takes many times as many events a second as a directory, in less room.
The first publisher, subscriber or server creates FILE. Any number of processes on this machine can use it at once.

It keeps all events until ollie prune or the --retention of a server removes them. It takes --no-sync, too.`,
  needsDeno: true,
  isShared: true,
  options: {},
  examples: [
    ["ollie hub sqlite:bus.db", "serve a database"],
    ["echo red | ollie pub sqlite:bus.db color", "publish an event"],
    ["sqlite3 bus.db 'select time, topic, payload from events'", "query the events"],
  ],
  access(address) {
    const path = parseDatabasePath(address);
    return { files: ["", "-wal", "-shm", "-run"].map((suffix) => path + suffix) };
  },
  open: async (address, { sync }) =>
    new (await import("./sqlite_bus.ts")).SqliteBus(parseDatabasePath(address), { sync }),
};

/**
 * Returns the path of a database.
 *
 * @param address `sqlite:FILE`
 * @throws {BusError} If it names no file.
 */
export function parseDatabasePath(address: string): string {
  const path = address.slice("sqlite:".length);
  const createAddressError = (remedy: string) =>
    new BusError("invalid", `${quoteAddress(address)} is not the address of a database: ${remedy}`);
  if (path === ":memory:") throw createAddressError("for a bus in memory, write mem:");
  if (path.startsWith("~/")) throw createAddressError("the shell leaves ~ as it is there; write $HOME in its place");
  if (/\?\w+=/.test(path)) throw createAddressError("it takes no options; write sqlite:FILE alone");
  // Other programs disagree on whether sqlite:///bus.db is in the root.
  if (path === "" || path.startsWith("//")) {
    throw createAddressError("write sqlite:bus.db, or sqlite:/var/lib/ollie/bus.db");
  }
  return path;
}
