/**
 * Measures how soon a new process receives its first event from a directory with a million events. The process asks for
 * the last event of each topic, for the events since a time, or for all events.
 */
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { OldEvents } from "./lateness/old_events.ts";
import { median, type Row, RUN, temporaryDirectory, thousands, timed } from "./measure.ts";

const EVENTS = 1_000_000;
const TOPICS = 10_000;
const TIMES = 3;

/** Returns rows for the table of docs/benchmarks.md. */
export async function latest(): Promise<Row[]> {
  using directory = temporaryDirectory();
  const old = new OldEvents(`${directory.path}/bus`, TOPICS);
  await old.growTo(EVENTS);
  return await measureLatest(old.path);
}

/**
 * Measures a directory. It must not have changed for two seconds, and gets a file `latest`.
 *
 * @param path the directory
 */
async function measureLatest(path: string): Promise<Row[]> {
  const cached = `${path}/latest`;
  const took = { start: new Array<number>(), since: new Array<number>(), listed: new Array<number>() };
  for (let round = 0; round < TIMES; round++) {
    took.start.push((await firstEvent(path, "start")).took);
    took.since.push((await firstEvent(path, "2000-01-01T00:00Z")).took);
    await Deno.remove(cached).catch(() => {});
    took.listed.push((await firstEvent(path, "latest")).took);
  }
  const again = await inRunningProcess(path);
  const stored = [];
  for (let round = 0; round < TIMES; round++) stored.push(await firstEvent(path, "latest"));

  const start = median(took.start);
  const place = `${thousands(EVENTS)} events of ${thousands(TOPICS)} topics`;
  const ratio = (times: readonly number[]) =>
    `${(median(times) / start).toFixed(2)} × (${thousands(median(times))} ms)`;
  return [
    {
      what: `last event of each topic, until the first one comes, ${place}, whole process, with \`DIR/latest\``,
      target: "under 1 s",
      measured: `${thousands(median(stored.map(({ took }) => took)))} ms, ${
        thousands(median(stored.map(({ memory }) => memory)))
      } MB`,
    },
    {
      what: "the same without `DIR/latest`",
      target: "at most 1.5 × a replay from the start",
      measured: ratio(took.listed),
    },
    {
      what: "all last events, the second time in a running process",
      target: "under 1 s",
      measured: `${thousands(again)} ms`,
    },
    {
      what: `first event since the year 2000, ${place}, whole process`,
      target: "at most 1.5 × a replay from the start",
      measured: ratio(took.since),
    },
  ];
}

/** Starts a process that exits after its first event. Returns its time in milliseconds, and its peak memory in MB. */
async function firstEvent(path: string, from: string): Promise<{ readonly took: number; readonly memory: number }> {
  const program = new URL("first_event.ts", import.meta.url).pathname;
  let output = "";
  const took = await timed(async () => {
    const { success, stdout } = await new Deno.Command(RUN[0], {
      // A process needs all permissions to read its own memory.
      args: ["run", "--quiet", "--no-prompt", "--allow-all", program, path, from],
      stderr: "inherit",
    })
      .output();
    if (!success) throw new Error(`${program} failed`);
    output = new TextDecoder().decode(stdout);
  });
  return { took, memory: Number(output) };
}

/**
 * Reads all last events twice while the bus follows the directory. Returns the time of the second read in milliseconds.
 */
async function inRunningProcess(path: string): Promise<number> {
  await using bus = new DirectoryBus(path);
  await using following = bus.subscribe("none");
  await following.ready;
  const ask = () => Array.fromAsync(bus.subscribe(">", { from: "latest", until: "now" }));
  await ask();
  return await timed(ask);
}
