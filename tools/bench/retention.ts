/** How many events a directory has at most while a server keeps it within a limit, and what that costs. */
import { readdirSync } from "node:fs";
import { OLLIE } from "../../tests/support/ollie.ts";
import type { Row } from "./measure.ts";
import { measureCpuPercent } from "./process.ts";
import { type Bursts, publishBursts } from "./publisher.ts";
import { Server } from "./server.ts";

const KEEP = 1000;

/** A thousand events a second, for twenty seconds. */
const BURSTS: Bursts = { count: 500, size: 40, intervalMs: 40 };

/** Measures a hub, and a 9P server. */
export async function benchRetention(scratch: string): Promise<Row[]> {
  return [
    ...await measure("hub", "127.0.0.1:0", `${scratch}/hub`),
    ...await measure("serve9p", "tcp:127.0.0.1:0", `${scratch}/serve9p`),
  ];
}

async function measure(subcommand: string, address: string, bus: string): Promise<Row[]> {
  Deno.mkdirSync(`${bus}/events`, { recursive: true });
  const command = [...OLLIE, subcommand, "--listen", address, "--retention", `keep=${KEEP}`, bus];
  await using server = await Server.start(command, "stderr", {}, "any core");
  let peakEvents = 0;
  const sampleTimer = setInterval(
    () => peakEvents = Math.max(peakEvents, readdirSync(`${bus}/events`).length),
    BURSTS.intervalMs,
  );
  const cpuPercent = await measureCpuPercent(server.pid, () => publishBursts(bus, BURSTS));
  clearInterval(sampleTimer);
  return [
    { label: `\`ollie ${subcommand}\`: largest size of the directory`, unit: "events", value: peakEvents },
    { label: `\`ollie ${subcommand}\`: CPU`, unit: "% of a core", value: cpuPercent },
  ];
}
