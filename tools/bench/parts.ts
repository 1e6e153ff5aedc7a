/**
 * The parts of the benchmarks, one for each table of docs/benchmarks-all.md. As a program, `parts.ts NAME DIRECTORY` runs
 * one part and prints its table.
 */
import { benchAged } from "./aged.ts";
import { benchApplication } from "./application/mod.ts";
import { benchBatches } from "./batches.ts";
import { benchDashboard } from "./dashboard.ts";
import { benchDashboardReads } from "./dashboard_reads.ts";
import { benchDirectory } from "./directory.ts";
import { benchDurable } from "./durable.ts";
import { benchFairness } from "./fairness/mod.ts";
import { benchFilters } from "./filters.ts";
import { benchHome } from "./home.ts";
import { benchHub } from "./hub.ts";
import type { Row } from "./measure.ts";
import { benchMillion } from "./million.ts";
import { benchMqtt } from "./mqtt.ts";
import { benchNats } from "./nats.ts";
import { benchNatsCluster } from "./nats_cluster.ts";
import { benchNinep } from "./ninep.ts";
import { benchOperations } from "./operations/mod.ts";
import { benchPauses } from "./pauses/mod.ts";
import { benchPersistent } from "./persistent.ts";
import { benchRedis } from "./redis.ts";
import { formatTable } from "./report.ts";
import { benchRestart } from "./restart.ts";
import { benchRetention } from "./retention.ts";
import { benchSqlite, benchSqliteKeys, benchSqliteQueries } from "./sqlite.ts";
import { benchStart } from "./start.ts";
import { benchWork } from "./work.ts";

/** The parts by name. Each receives an empty directory for its files, which the caller removes. */
export const PARTS: Readonly<Record<string, (scratch: string) => Promise<Row[]>>> = {
  application: benchApplication,
  directory: benchDirectory,
  durable: benchDurable,
  sqlite: benchSqlite,
  questions: benchSqliteQueries,
  keys: benchSqliteKeys,
  aged: benchAged,
  pauses: benchPauses,
  operations: benchOperations,
  million: benchMillion,
  retention: benchRetention,
  home: benchHome,
  start: benchStart,
  work: benchWork,
  batches: benchBatches,
  persistent: benchPersistent,
  filters: benchFilters,
  ninep: benchNinep,
  hub: benchHub,
  mqtt: benchMqtt,
  fairness: benchFairness,
  restart: benchRestart,
  dashboard: benchDashboard,
  charts: benchDashboardReads,
  nats: benchNats,
  cluster: benchNatsCluster,
  redis: benchRedis,
};

if (import.meta.main) {
  const [name, scratch] = Deno.args;
  console.log(formatTable(await PARTS[name](scratch)));
  Deno.exit();
}
