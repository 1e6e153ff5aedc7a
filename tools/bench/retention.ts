/** How many events a directory has at most while a server keeps it within a limit, and what that costs. */
import { sleep } from "./interrupt.ts";
import { Publisher } from "./lateness/publisher.ts";
import { type Row, temporaryDirectory, thousands } from "./measure.ts";
import { OLLIE } from "./ollie.ts";
import { Server } from "./server.ts";

const KEEP = 1000;

/** Duration of a measurement, and the time between two counts of the events, in milliseconds. */
const DURATION_MS = 40_000;
const TICK_MS = 40;

/** Returns the rows for docs/benchmarks.md. */
export async function retention(): Promise<Row[]> {
  const rows: Row[] = [];
  for (const [subcommand, address] of [["hub", "127.0.0.1:0"], ["serve9p", "tcp:127.0.0.1:0"]]) {
    for (const [rate, target] of [[1000, 2], [50, 1.1]]) {
      const { most, share } = await measure([subcommand, "--listen", address], rate);
      rows.push({
        what: `\`ollie ${subcommand} --retain keep=${KEEP}\` at ${
          thousands(rate)
        } events/s: most events, CPU of the server`,
        target: `at most ${target} × the limit`,
        measured: `${(most / KEEP).toFixed(2)} ×, ${(share * 100).toFixed(0)} % of a core`,
      });
    }
  }
  return rows;
}

async function measure(args: readonly string[], rate: number): Promise<{ most: number; share: number }> {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using server = await Server.start(
    [...OLLIE, ...args, "--retain", `keep=${KEEP}`, path],
    "stderr",
    {},
    "any core",
  );
  await using publisher = new Publisher("ollie pub", path, "n");
  const [began, cpu] = [performance.now(), server.cpu];
  let most = 0;
  for (let time = 0; time < DURATION_MS; time += TICK_MS) {
    await sleep(began + time - performance.now());
    most = Math.max(most, Array.from(Deno.readDirSync(`${path}/events`)).length);
    await publisher.publish(rate * TICK_MS / 1000);
  }
  return { most, share: (server.cpu - cpu) / (performance.now() - began) };
}
