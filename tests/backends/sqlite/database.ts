/** Databases for tests. */
import { DatabaseSync } from "node:sqlite";
import { type RawBus, type RawSubscribeOptions, SqliteBus } from "../../../lib/backends/mod.ts";
import type { TestOptions } from "../../support/linux.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Returns the place of a missing database, which is removed at the end of the block. */
export function temporaryDatabase(): Disposable & Readonly<Record<"directory" | "path" | "address", string>> {
  const directory = temporaryDirectory();
  const path = `${directory.path}/bus.db`;
  return {
    directory: directory.path,
    path,
    address: `sqlite:${path}`,
    [Symbol.dispose]: () => directory[Symbol.dispose](),
  };
}

/** Registers a test with a new database. */
export function testOnDatabase(test: string | TestOptions, run: (bus: SqliteBus, path: string) => Promise<void>): void {
  Deno.test(typeof test === "string" ? { name: test } : test, async () => {
    using database = temporaryDatabase();
    await using bus = new SqliteBus(database.path);
    await run(bus, database.path);
  });
}

/** Runs statements as another program would, and returns its connection. */
export function runSql(path: string, sql: string): DatabaseSync {
  const connection = new DatabaseSync(path);
  connection.exec(sql);
  return connection;
}

/** Returns the payloads of the stored events in their order, with `GAP` for each gap. */
export async function readTexts(bus: RawBus, options: RawSubscribeOptions = {}, filter = ">"): Promise<string[]> {
  const texts: string[] = [];
  const onGap = () => texts.push("GAP");
  for await (const event of bus.subscribe(filter, { from: "start", until: "now", onGap, ...options })) {
    texts.push(event.text());
  }
  return texts;
}

/** Publishes events of some bytes each, all at once. */
export async function publishMany(bus: RawBus, count: number, bytes: number): Promise<void> {
  await Promise.all(Array.from({ length: count }, () => bus.publish("many", "x".repeat(bytes))));
}
