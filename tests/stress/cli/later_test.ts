/** Delayed events, while the processes that publish them race or are killed. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { listNames, make } from "../../backends/directory/bus_files.ts";
import { until } from "../../support/deadline.ts";
import { OLLIE, ollie, Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const MANY = 1000;

/** Adds delayed events that are due already. Returns their payloads. */
async function addDue(path: string): Promise<string[]> {
  await using bus = new DirectoryBus(path);
  const payloads = Array.from({ length: MANY }, (_, i) => String(i).padStart(4, "0"));
  const { now } = Date;
  const due = formatEpochMs(now() - 1000);
  Date.now = () => now() - 3_600_000;
  const adding = Promise.all(payloads.map((number) => bus.publish("n", number, { due, headers: { number } })));
  Date.now = now;
  await adding;
  return payloads;
}

/** Returns the payloads and the headers of the events in a directory, in order. */
async function readEvents(bus: string): Promise<string[]> {
  const { stdout } = await ollie(["events", "-f", "{payload} {headers.number}", bus]);
  return stdout.trimEnd().split("\n");
}

function twice(text: string): string {
  return `${text} ${text}`;
}

Deno.test("each event is published once when processes that publish it are killed", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, []);
  await using subscriber = await Running.sub("-m", "-f", "{payload} {headers.number}", path);
  // The subscriber also publishes events that are due.
  subscriber.signal("SIGSTOP");
  const payloads = await addDue(path);
  let kills = 0;
  for (let count = listNames(path).length; count < MANY; count = listNames(path).length) {
    await using ticker = new Running([...OLLIE, "tick", path]);
    const ended = ticker.status;
    let hasEnded = false;
    ended.then(() => hasEnded = true);
    await until("some events", () => hasEnded || listNames(path).length > count + 20);
    if (!hasEnded) kills++;
  }
  subscriber.signal("SIGCONT");
  assert(kills > 0);
  assert.deepEqual((await subscriber.stdout.take(MANY)).sort(), payloads.map(twice));
  assert.deepEqual((await readEvents(path)).sort(), payloads.map(twice));
  assert.equal((await ollie(["later", path])).stdout, "");
});

Deno.test("each event is published once, in order, when several processes publish at once", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const payloads = await addDue(path);
  const ended = await Promise.all(Array.from({ length: 3 }, () => ollie(["tick", "-v", path])));
  assert.deepEqual(ended.map(({ code, stderr }) => [code, stderr]), [[0, ""], [0, ""], [0, ""]]);
  assert.deepEqual(ended.flatMap(({ stdout }) => stdout.split("\n").filter(Boolean)).sort(), listNames(path));
  assert.deepEqual((await readEvents(path)).sort(), payloads.map(twice));
});
