/**
 * What `ollie sub --cursor` delivers when watch events are dropped, processes are killed, and files arrive with old
 * names.
 */
import assert from "node:assert/strict";
import { formatName } from "../../../lib/backends/store/event_name.ts";
import { systemClock } from "../../../lib/platform/time/clock.ts";
import { ollie, Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** More watch events than the kernel's queue holds. */
const BURST = 20_000;

/** A bus whose events are created as fast as possible: links to a few files, each with a number as its payload. */
class LinkedBus {
  readonly path: string;
  #count = 0;

  constructor(path: string) {
    this.path = path;
    for (const part of ["tmp", "events"]) Deno.mkdirSync(`${path}/${part}`);
  }

  /** Publishes events with one payload. Their names are dated a number of seconds from now, or now. */
  publish(payload: string, count: number, seconds = 0): string[] {
    const source = `${this.path}/tmp/source-${this.#count}`;
    Deno.writeTextFileSync(source, `${payload}\n`);
    const names: string[] = [];
    for (let i = 0; i < count; i++) {
      const name = formatName(systemClock() + BigInt(seconds) * 1_000_000_000n, `n.${this.#count++}`);
      Deno.linkSync(source, `${this.path}/tmp/${name}`);
      Deno.renameSync(`${this.path}/tmp/${name}`, `${this.path}/events/${name}`);
      names.push(name);
    }
    return names;
  }
}

/** Counts the ids that a process prints with `-f json`, until it prints the topic `end`. */
async function idsUntilEnd(running: Running, ids: Map<string, number>): Promise<void> {
  for (let line; (line = await running.stdout.next()) !== undefined;) {
    const { id, topic } = JSON.parse(line);
    if (topic === "end") return;
    ids.set(id, (ids.get(id) ?? 0) + 1);
  }
  throw new Error("ollie sub ended before it printed the end");
}

Deno.test("a cursor loses no event when watch events are dropped and the subscriber is killed", async () => {
  using directory = temporaryDirectory();
  const bus = new LinkedBus(directory.path);
  const expected = new Set(bus.publish("old", 3000));
  const args = ["-m", "-f", "json", "--cursor", `${directory.path}/cursor`, directory.path];
  const printed = new Map<string, number>();
  {
    await using sub = await Running.sub(...args);
    for (let i = 0; i < 3000; i++) printed.set(JSON.parse(String(await sub.stdout.next())).id, 1);
    sub.signal("SIGSTOP");
    for (const name of bus.publish("burst", BURST)) expected.add(name);
    sub.signal("SIGCONT");
    // Killed in the middle of the burst.
    for (let i = 0; i < BURST / 4; i++) {
      const { id } = JSON.parse(String(await sub.stdout.next()));
      printed.set(id, (printed.get(id) ?? 0) + 1);
    }
    sub.signal("SIGKILL");
    for (const line of await sub.stdout.rest()) {
      // A kill may cut the last line.
      if (!line.endsWith("}")) continue;
      const { id } = JSON.parse(line);
      printed.set(id, (printed.get(id) ?? 0) + 1);
    }
  }
  await using again = await Running.sub(...args);
  await ollie(["pub", directory.path, "end"], { stdin: "" });
  await idsUntilEnd(again, printed);
  assert.deepEqual([...expected].filter((name) => !printed.has(name)), []);
  const twice = [...printed].filter(([, count]) => count > 1);
  // The events that had been printed but not recorded when the process was killed.
  assert(twice.length <= 1, `${twice.length} events were printed twice`);
});

Deno.test("a cursor returns an event with an old name once, live and between two runs", async () => {
  using directory = temporaryDirectory();
  const bus = new LinkedBus(directory.path);
  bus.publish("old", 100, -10_000);
  const args = ["-m", "--cursor", `${directory.path}/cursor`, directory.path];
  {
    await using sub = await Running.sub("-c", "101", ...args);
    assert.deepEqual(await sub.stdout.take(100), Array(100).fill("old"));
    bus.publish("live", 1, -20_000);
    assert.deepEqual(await sub.stdout.rest(), ["live"]);
  }
  for (const seconds of [-30_000, -10_000, -3600, -30, -1]) {
    bus.publish(`${seconds}`, 3, seconds);
    await using sub = await Running.sub("-c", "4", ...args);
    assert.deepEqual(await sub.stdout.take(3), Array(3).fill(`${seconds}`));
    bus.publish("end", 1);
    assert.deepEqual(await sub.stdout.rest(), ["end"]);
  }
});
