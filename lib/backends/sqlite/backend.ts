/**
 * Describes the SQLite backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import { parseDatabasePath } from "../../core/bus/address.ts";
import type { Backend } from "../../core/bus/backend.ts";
import type { UpkeepOptions } from "../../core/bus/upkeep.ts";

/** A SQLite database as a bus. */
export const sqlite: Backend<{ readonly sync?: boolean } & UpkeepOptions> = {
  name: "sqlite",
  summary: "a SQLite bus in one file, which needs no server",
  addresses: ["sqlite:FILE"],
  pattern: /^sqlite:/,
  description: `Each event is a row of a SQLite database, which is many times faster than a directory and needs less
disk space. The first publisher, subscriber or server creates FILE. Any number of processes on this machine can use it
at once.

It keeps all events until ollie prune or the --retention of a server removes them. It takes --no-sync, too.`,
  runsOn: "servers",
  isShared: true,
  options: {},
  examples: [
    ["ollie hub sqlite:bus.db", "serve a SQLite bus"],
    ["echo red | ollie pub sqlite:bus.db color", "publish an event"],
    ["sqlite3 bus.db 'select time, topic, payload from events'", "query the events"],
  ],
  locate: async (address) => (await import("./location.ts")).locateDatabase(parseDatabasePath(address)),
  access(address) {
    const path = parseDatabasePath(address);
    return { files: ["", "-wal", "-shm", "-run"].map((suffix) => path + suffix) };
  },
  open: async (address, { sync, retention, log }) =>
    new (await import("./sqlite_bus.ts")).SqliteBus(parseDatabasePath(address), { sync, retention, log }),
};
