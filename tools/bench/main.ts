/**
 * Measures what docs/benchmarks.md shows: `deno task bench`, or `deno task bench startup filters` for some of it. With
 * `--write`, the figures replace those of the page. Each figure is compared with a fixed limit, or is a ratio of two
 * values from the same run. A busy machine affects both values of a ratio.
 */
import { dashboard } from "./dashboard.ts";
import { latency, million, publishing, replay } from "./directory.ts";
import { fanout } from "./fanout.ts";
import { filters } from "./filter.ts";
import { hub } from "./hub.ts";
import { index } from "./index.ts";
import { lateness } from "./lateness.ts";
import { link } from "./link.ts";
import { execute, type Row } from "./measure.ts";
import { nats } from "./nats.ts";
import { ndjson } from "./ndjson.ts";
import { ninep } from "./ninep.ts";
import { oneProcess } from "./one_process.ts";
import { redis } from "./redis.ts";
import { REPORT, tableOf, withFigures } from "./report.ts";
import { describeSetup } from "./setup.ts";
import { restart, resume } from "./restart.ts";
import { retention } from "./retention.ts";
import { startup } from "./startup.ts";
import { work } from "./work.ts";

const BENCHMARKS: Readonly<Record<string, () => Promise<Row[]>>> = {
  startup,
  publishing,
  replay,
  latency,
  million,
  index,
  lateness,
  retention,
  filters,
  ninep,
  hub,
  oneProcess,
  restart,
  resume,
  fanout,
  dashboard,
  ndjson,
  nats,
  redis,
  link,
  work,
};

const write = Deno.args.includes("--write");
const names = Deno.args.filter((word) => word !== "--write");
const unknown = names.find((name) => !Object.hasOwn(BENCHMARKS, name));
if (unknown !== undefined) {
  console.error(`there is no benchmark ${unknown}: there are ${Object.keys(BENCHMARKS).join(", ")}`);
  Deno.exit(2);
}
for (const name of names.length > 0 ? names : Object.keys(BENCHMARKS)) {
  const rows = await BENCHMARKS[name]();
  // Without its peers, a benchmark measures nothing, and has said so.
  if (rows.length === 0) continue;
  const setup = await describeSetup(name);
  console.log(`${tableOf(rows)}\n\n${setup}.\n`);
  if (write) Deno.writeTextFileSync(REPORT, withFigures(Deno.readTextFileSync(REPORT), name, setup, rows));
}
if (write) await execute([Deno.execPath(), "fmt", "--quiet", REPORT.pathname]);
