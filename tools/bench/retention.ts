/** How many events a directory on a disk has at most while a server keeps it within a limit, and what that costs. */
import { readdirSync } from "node:fs";
import { OLLIE } from "../../tests/support/ollie.ts";
import { connectSpoke, measureRate } from "./durable.ts";
import type { Row } from "./measure.ts";
import { measureCpuPercent } from "./process.ts";
import { type Bursts, publishBursts } from "./publisher.ts";
import { Server } from "./server.ts";

const KEEP = 1000;

/** A thousand events a second, for twenty seconds. */
const BURSTS: Bursts = { count: 500, size: 40, intervalMs: 40 };

/** Each server with its load. */
const CASES: readonly [subcommand: string, label: string, load: (bus: string, port: number) => Promise<void>][] = [
  ["hub", "from a client", (_, port) => publishBursts(`ws://127.0.0.1:${port}`, BURSTS)],
  ["hub", "from a `Spoke` at full load", async (_, port) => {
    using client = await connectSpoke({ port });
    await measureRate(client.publish, 100, BURSTS.count * BURSTS.size);
  }],
  ["hub", "as files", (bus) => publishBursts(bus, BURSTS)],
  ["serve9p", "as files", (bus) => publishBursts(bus, BURSTS)],
];

/** Measures a hub, and a 9P server. */
export async function benchRetention(scratch: string): Promise<Row[]> {
  const rows: Row[] = [];
  for (const [subcommand, source, load] of CASES) {
    const bus = Deno.makeTempDirSync({ dir: scratch });
    const address = subcommand === "hub" ? "127.0.0.1:0" : "tcp:127.0.0.1:0";
    const command = [...OLLIE, subcommand, "--listen", address, "--retention", `keep=${KEEP}`, bus];
    await using server = await Server.start(command, "stderr", {}, "any core");
    let peakEvents = 0;
    const sampleTimer = setInterval(
      () => peakEvents = Math.max(peakEvents, readdirSync(`${bus}/events`).length),
      BURSTS.intervalMs,
    );
    const cpuPercent = await measureCpuPercent(server.pid, () => load(bus, server.port));
    clearInterval(sampleTimer);
    const label = `\`ollie ${subcommand}\`, events ${source}`;
    rows.push(
      { label: `${label}: largest size`, unit: "events", value: peakEvents },
      { label: `${label}: CPU`, unit: "% of a core", value: cpuPercent },
    );
  }
  return rows;
}
