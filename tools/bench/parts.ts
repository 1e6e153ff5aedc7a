/**
 * The parts of the benchmarks, one for each table of docs/benchmarks.md. As a program, `parts.ts NAME DIRECTORY` runs
 * one part and prints its table.
 */
import { dashboard } from "./dashboard.ts";
import { directory } from "./directory.ts";
import { durable } from "./durable.ts";
import { filters } from "./filters.ts";
import { hub } from "./hub.ts";
import type { Row } from "./measure.ts";
import { million } from "./million.ts";
import { nats } from "./nats.ts";
import { ninep } from "./ninep.ts";
import { redis } from "./redis.ts";
import { tableOf } from "./report.ts";
import { restart } from "./restart.ts";
import { retention } from "./retention.ts";
import { sqlite, sqliteQuestions } from "./sqlite.ts";
import { work } from "./work.ts";

/** The parts by name. Each receives an empty directory for its files, which the caller removes. */
export const PARTS: Readonly<Record<string, (scratch: string) => Promise<Row[]>>> = {
  directory,
  durable,
  sqlite,
  questions: sqliteQuestions,
  million,
  retention,
  work,
  filters,
  ninep,
  hub,
  restart,
  dashboard,
  nats,
  redis,
};

if (import.meta.main) {
  const [name, scratch] = Deno.args;
  console.log(tableOf(await PARTS[name](scratch)));
  Deno.exit();
}
