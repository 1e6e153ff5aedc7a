/** A directory as a bus: publishing, replay and latency, against shell commands that do the least of the same work. */
import { DirectoryBus } from "../../lib/backends/mod.ts";
import { OLLIE, Running } from "../../tests/support/ollie.ts";
import {
  collectInterleaved,
  compareWithEmptyProgram,
  DENO_RUN,
  EMPTY_PROGRAM,
  execute,
  formatThousands,
  measureMs,
  measurePerSecond,
  median,
  quantile,
  type Row,
  runInterleaved,
} from "./measure.ts";
import { requirePrograms } from "./peers.ts";
import { fillBus, LINE, TOPIC } from "./publisher.ts";
import { startOllie } from "./server.ts";
import { measureDeliveries, startSubscriber } from "./subscriber.ts";

/** The source of `ollie_pub`. */
const SHELL_FUNCTION = new URL("../../lib/cli/commands/completions/ollie_pub.sh", import.meta.url);

/** A shell pipeline that publishes its input to the bus `$1` without Ollie, with the same two syncs. */
const PIPELINE = `{ NAME=$(TZ=UTC date --iso-8601=ns)_n && mkdir -p "$1/tmp" "$1/events" &&
  cat > "$1/tmp/$NAME" && sync "$1/tmp/$NAME" && mv --no-clobber "$1/tmp/$NAME" "$1/events" && sync "$1/events"; }`;

/**
 * The minimum for a program in Deno: no lock on a name, no check whether it exists, no line to read. It syncs as Ollie
 * does: 100 files at once, and after their renames the directory, while the next batch begins.
 */
const BASELINE_SCRIPT = `
  const [path, count, line] = Deno.args;
  const payload = new TextEncoder().encode(line);
  Deno.mkdirSync(path + "/tmp", { recursive: true });
  Deno.mkdirSync(path + "/events", { recursive: true });
  const events = Deno.openSync(path + "/events");
  const directorySyncs = [];
  for (let first = 0; first < Number(count); first += 100) {
    const names = await Promise.all(Array.from({ length: 100 }, async (_, i) => {
      const name = "2026-05-08T12:34:56," + String(first + i).padStart(9, "0") + "+00:00_n";
      const file = Deno.openSync(path + "/tmp/" + name, { write: true, create: true });
      file.writeSync(payload);
      await file.sync();
      file.close();
      return name;
    }));
    for (const name of names) Deno.renameSync(path + "/tmp/" + name, path + "/events/" + name);
    directorySyncs.push(events.sync());
  }
  await Promise.all(directorySyncs);`;

/** Runs the benchmarks of a directory of ordinary size. */
export async function benchDirectory(scratch: string): Promise<Row[]> {
  requirePrograms("inotifywait");
  return [
    ...await measureSinglePublish(scratch),
    await measureBulkPublish(scratch),
    await measureSingleRead(`${scratch}/one`),
    ...await measureLatency(scratch),
    ...await measureReplay(`${scratch}/stored`),
  ];
}

/** Measures how long a script waits for one event to be published. */
async function measureSinglePublish(scratch: string): Promise<Row[]> {
  const times = 20;
  const bus = `${scratch}/single`;
  const timeInBash = (command: string, ...args: readonly string[]) => async () => {
    const script = `${Deno.readTextFileSync(SHELL_FUNCTION)}
      for i in {1..${times}}; do echo red | ${command} || exit; done`;
    return await measureMs(() => execute(["bash", "-c", script, "-", ...args])) / times;
  };
  const [pub, empty, pipeline, shellFunction] = await runInterleaved(
    5,
    timeInBash('"$@"', ...OLLIE, "pub", bus, "n"),
    timeInBash('"$@"', ...EMPTY_PROGRAM),
    timeInBash(PIPELINE, bus),
    timeInBash('ollie_pub "$1" n', bus),
  );
  return [
    { label: "`ollie pub`, one event", unit: "ms", value: pub, baseline: ["empty Deno program", empty] },
    { label: "`ollie pub`, one event", unit: "ms", value: pub, baseline: ["shell pipeline", pipeline] },
    {
      label: "`ollie_pub` in bash, one event",
      unit: "ms",
      value: shellFunction,
      baseline: ["shell pipeline", pipeline],
    },
  ];
}

async function measureBulkPublish(scratch: string): Promise<Row> {
  const count = 20_000;
  const [lines, loop] = [`${scratch}/lines`, `${scratch}/loop.js`];
  Deno.writeTextFileSync(lines, LINE.repeat(count));
  Deno.writeTextFileSync(loop, BASELINE_SCRIPT);
  const pub = ["sh", "-c", 'exec "$@" < "$0"', lines, ...OLLIE, "pub", "--lines"];
  // Each run has its own directory, since the size of a directory affects the time.
  const [value, baseline] = await runInterleaved(
    5,
    (round) => measurePerSecond(count, () => execute([...pub, `${scratch}/ollie${round}`, "n"])),
    (round) => measurePerSecond(count, () => execute([...DENO_RUN, loop, `${scratch}/bare${round}`, `${count}`, LINE])),
  );
  return { label: "`ollie pub --lines`, events", unit: "/s", value, baseline: ["write, sync and rename", baseline] };
}

/** Measures how long a script waits for an event that is stored already. */
async function measureSingleRead(path: string): Promise<Row> {
  await fillBus(path, 1);
  return await compareWithEmptyProgram("`ollie sub -e`, one stored event", [...OLLIE, "sub", "-e", TOPIC, path]);
}

/** Measures from the call of `publish` in one process to the line that another one prints. */
async function measureLatency(scratch: string): Promise<Row[]> {
  // Each reader has its own directory, so that the other one does not work meanwhile.
  const [path, peerPath] = [`${scratch}/live`, `${scratch}/watched`];
  Deno.mkdirSync(path);
  await using subscriber = await startSubscriber(path);
  await fillBus(peerPath, 1);
  await using watcher = new Running(["inotifywait", "--monitor", "--event", "create,moved_to", `${peerPath}/events`]);
  // Its second line says that the watch is established.
  await watcher.stderr.take(2);
  await using bus = new DirectoryBus(path);
  await using peerBus = new DirectoryBus(peerPath);
  const measureRound = (bus: DirectoryBus, reader: Running) => () => measureDeliveries(bus, reader, 100);
  const rounds = await collectInterleaved(10, measureRound(bus, subscriber), measureRound(peerBus, watcher));
  const [ours, theirs] = rounds.map((times) => times.flat());
  const row = (name: string, summary: (times: number[]) => number): Row => ({
    label: `from \`publish\` to \`ollie sub\`, ${name}`,
    unit: "ms",
    value: summary(ours),
    baseline: ["`inotifywait`", summary(theirs)],
  });
  return [row("median", median), row("99th percentile", (times) => quantile(times, 0.99))];
}

/** Reads stored events by a command, and over HTTP from a hub. */
async function measureReplay(path: string): Promise<Row[]> {
  const count = 100_000;
  await fillBus(path, count);
  await using hub = await startOllie("hub", "--listen", "127.0.0.1:0", path);
  const url = `http://127.0.0.1:${hub.port}/sub/%3E?replay=all&until=now&format=ndjson`;
  const measureReadRate = (read: () => Promise<string>) => () =>
    measurePerSecond(count, async () => {
      const events = (await read()).split(LINE.trim()).length - 1;
      if (events !== count) throw new Error(`cannot measure a replay: it has ${events} of ${count} events`);
    });
  const [sub, http, cat] = await runInterleaved(
    3,
    measureReadRate(() => execute([...OLLIE, "sub", "-m", "-c", `${count}`, path])),
    measureReadRate(async () => await (await fetch(url)).text()),
    measureReadRate(() => execute(["sh", "-c", "ls | xargs cat"], { cwd: `${path}/events` })),
  );
  const baseline = ["`ls` and `cat`", cat] as const;
  return [
    { label: `\`ollie sub -m\` replays ${formatThousands(count)} events`, unit: "/s", value: sub, baseline },
    { label: "a hub replays them over HTTP, as JSON", unit: "/s", value: http, baseline },
  ];
}
