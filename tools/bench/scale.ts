/**
 * The costs on which docs/scale.md bases its estimates: `deno task bench:scale`, or `deno task bench:scale servers` for
 * some of them. Each figure is the cost of one operation: the median, the minimum and the maximum of several runs. From
 * these, a reader can estimate the throughput of a machine with more cores.
 */
import { arrangements } from "./scale/arrangements.ts";
import { connections, encrypted } from "./scale/connections.ts";
import { type Cost, disturbance, shown } from "./scale/cost.ts";
import { deliveries } from "./scale/deliveries.ts";
import { interest } from "./scale/interest.ts";
import { returns } from "./scale/returns.ts";
import { servers } from "./scale/servers.ts";
import { simulation } from "./scale/simulation.ts";
import { has } from "./server.ts";

const COSTS: Readonly<Record<string, () => Promise<Cost[]>>> = {
  connections,
  encrypted,
  returns,
  deliveries,
  interest,
  servers,
};

/** Each function returns the lines of a table. */
const TABLES: Readonly<Record<string, () => Promise<string[]>>> = {
  ...Object.fromEntries(Object.entries(COSTS).map(([name, measure]) => [name, async () => tableOf(await measure())])),
  arrangements,
  simulation,
};

function tableOf(costs: readonly Cost[]): string[] {
  return [
    "| what | median (from least to most) | of |",
    "| --- | --- | --- |",
    ...costs.map(({ what, unit, values }) => `| ${what} | ${shown(values)} | ${unit} |`),
  ];
}

const asked = Deno.args.length > 0 ? Deno.args : Object.keys(TABLES);
const unknown = asked.find((name) => !Object.hasOwn(TABLES, name));
if (unknown !== undefined) {
  console.error(`there is no measurement ${unknown}: there are ${Object.keys(TABLES).join(", ")}`);
  Deno.exit(2);
}
if (!has("nats-server") || !has("openssl")) {
  console.error("cannot run without nats-server and openssl: install both");
  Deno.exit(1);
}
for (const name of asked) console.log((await TABLES[name]()).join("\n") + "\n");
console.log(disturbance());
