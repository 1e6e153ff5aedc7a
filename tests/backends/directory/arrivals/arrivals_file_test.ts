/** Clients that resume at a restarted server: they receive each event once, and a gap for each removed one. */
import assert from "node:assert/strict";
import fc from "fast-check";
import { arrivalsFilesIn, ArrivalsWriter } from "../../../../lib/backends/directory/arrivals/arrivals_file.ts";
import { PastArrivalsReader } from "../../../../lib/backends/directory/arrivals/past_arrivals.ts";
import { DirectoryBus, prune } from "../../../../lib/backends/directory/mod.ts";
import { formatName, isNameAfter } from "../../../../lib/backends/directory/names/name.ts";
import { formatTime, systemClock } from "../../../../lib/bus/event/time.ts";
import { positionAfter, type Settled } from "../../../../lib/bus/position/position.ts";
import { GapError, type SubscribeOptions } from "../../../../mod.ts";
import { REJECT } from "../../../support/reading.ts";
import { within } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { skipTime } from "../../../support/turns.ts";
import { make, nameAt, namesIn } from "../bus_files.ts";
import { replace } from "../follow/scripted_watch.ts";

/** A subscription to all events. */
const every = { filters: [">"], matches: () => true };

/** A directory into which events are moved, with a client that must receive each of them. */
class Scene {
  readonly path: string;
  /** The events for which the client has received neither the event nor a gap. */
  readonly owed = new Set<string>();
  /** Late events that the client has received without a position. They are repeated if it reconnects now. */
  readonly #late = new Set<string>();
  /**
   * Removed events that a gap has covered. If one of them arrived after the last event of that gap, another gap may
   * cover it again.
   */
  readonly #told = new Set<string>();
  readonly #used = new Set<string>();
  #from: NonNullable<SubscribeOptions["from"]> = "start";

  constructor(path: string) {
    this.path = path;
    for (const part of ["tmp", "events"]) Deno.mkdirSync(`${path}/${part}`, { recursive: true });
  }

  /** Adds an event that is dated a number of milliseconds ago. */
  arrive(age: number): void {
    let name;
    // The clock may repeat a time.
    do name = formatName(systemClock() - BigInt(age) * 1_000_000n, "n"); while (this.#used.has(name));
    this.#used.add(name);
    Deno.writeTextFileSync(`${this.path}/tmp/${name}`, "");
    Deno.renameSync(`${this.path}/tmp/${name}`, `${this.path}/events/${name}`);
    this.owed.add(name);
  }

  /** Connects, and reads events and gaps until it has a number of them, or until no event is owed. */
  async read(bus: DirectoryBus, most: number): Promise<void> {
    await using subscription = bus.subscribe(">", { ...REJECT, from: this.#from });
    await subscription.ready;
    for (let count = 0; count < most && this.owed.size > 0; count++) {
      try {
        const { value } = await within(subscription.next(), "an event");
        assert(value !== undefined);
        assert(this.owed.delete(value.id) || this.#late.has(value.id), `${value.id} came again`);
        const position = positionAfter(value, subscription);
        if (position === undefined) this.#late.add(value.id);
        // In a replay, events come in the order of their names. If a client resumes after this event, it may receive
        // events with later names again.
        for (const name of position === undefined ? [] : this.#late) {
          if (position?.settled?.last !== undefined || !isNameAfter(name, value.id)) this.#late.delete(name);
        }
        this.#from = position ?? this.#from;
      } catch (error) {
        if (!(error instanceof GapError)) throw error;
        const { after, until: { id } } = error;
        const there = namesIn(this.path);
        assert(!there.includes(id), `${id} is not gone`);
        assert(this.owed.delete(id) || this.#told.delete(id) || this.#late.has(id), `${id} was not expected`);
        for (const name of this.owed) {
          const isIn = !isNameAfter(name, id) && (after === undefined || isNameAfter(name, after));
          if (isIn && !there.includes(name) && this.owed.delete(name)) this.#told.add(name);
        }
        const position = positionAfter(error.until, subscription);
        if (position === undefined) this.#late.add(id);
        this.#from = position ?? this.#from;
      }
    }
  }
}

type Step =
  | { readonly ages: readonly number[] }
  | { readonly read: number }
  | { readonly keep: number }
  | { readonly restart: true };

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 4, arbitrary: fc.record({ ages: fc.array(fc.constantFrom(0, 0, 20, 900), { maxLength: 6 }) }) },
  { weight: 3, arbitrary: fc.record({ read: fc.integer({ min: 1, max: 5 }) }) },
  { weight: 2, arbitrary: fc.record({ keep: fc.integer({ min: 1, max: 6 }) }) },
  { weight: 1, arbitrary: fc.constant({ restart: true } as const) },
);

/** Starts a server, which follows its bus for as long as it runs. */
async function startServer(path: string): Promise<DirectoryBus> {
  const bus = new DirectoryBus(path, { recordsArrivals: true });
  await bus.subscribe(">", { onGap() {} }).ready;
  return bus;
}

Deno.test("a client that left in the middle of a replay receives the late events after a restart", async () => {
  using directory = temporaryDirectory();
  const scene = new Scene(directory.path);
  for (let count = 0; count < 4; count++) scene.arrive(0);
  {
    await using bus = await startServer(directory.path);
    await scene.read(bus, 2);
    scene.arrive(900);
    await bus.subscribe(">", { from: "start" }).ready;
  }
  await using bus = await startServer(directory.path);
  await scene.read(bus, Infinity);
  assert.equal(scene.owed.size, 0);
});

Deno.test("a client gets a gap for an old event that was copied and removed between a restart and its return", async () => {
  using directory = temporaryDirectory();
  const scene = new Scene(directory.path);
  scene.arrive(0);
  {
    await using bus = await startServer(directory.path);
    await scene.read(bus, 1);
  }
  await using bus = await startServer(directory.path);
  scene.arrive(100_000);
  await prune(directory.path, { keep: 1 });
  await scene.read(bus, 1);
  assert.equal(scene.owed.size, 0);
});

Deno.test("a client that changes to another running server gets a gap for an old event that was removed before", async () => {
  using directory = temporaryDirectory();
  const scene = new Scene(directory.path);
  scene.arrive(0);
  await using other = await startServer(directory.path);
  {
    await using bus = await startServer(directory.path);
    await scene.read(bus, 1);
  }
  scene.arrive(100_000);
  await prune(directory.path, { keep: 1 });
  await scene.read(other, 1);
  assert.equal(scene.owed.size, 0);
});

Deno.test("a client of a restarted server receives each event once or a gap for it, and no other gap", async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 25 }), async (steps) => {
      using directory = temporaryDirectory();
      const scene = new Scene(directory.path);
      let bus = await startServer(directory.path);
      try {
        scene.arrive(0);
        await scene.read(bus, 1);
        for (const step of steps) {
          if ("ages" in step) { for (const age of step.ages) scene.arrive(age); }
          else if ("read" in step) await scene.read(bus, step.read);
          else if ("keep" in step) await prune(directory.path, step);
          else {
            await bus.close();
            bus = await startServer(directory.path);
          }
        }
        await scene.read(bus, Infinity);
      } finally {
        await bus.close();
      }
    }),
    { numRuns: 60 },
  );
});

/** Adds a moment and as many events as a file takes. Returns the moment and the last event. */
async function fill(writer: ArrivalsWriter, second: number): Promise<Settled & { readonly last: string }> {
  const time = `2026-05-03T03:09:${second}.000000000Z`;
  writer.settled(time);
  for (let i = 0; i < 131_072; i++) writer.add(nameAt(200_000 * second + i));
  // All that is added in one turn is written at its end.
  await Promise.resolve();
  return { time, last: nameAt(200_000 * second + 131_071) };
}

Deno.test("a server keeps the order of at least its last 130,000 arrivals", async () => {
  using directory = temporaryDirectory();
  using writer = new ArrivalsWriter(directory.path);
  const positions = [await fill(writer, 10), await fill(writer, 11), await fill(writer, 12)];
  const next = nameAt(9_000_000);
  writer.add(next);
  await Promise.resolve();
  const reader = new PastArrivalsReader(directory.path);
  const [first, , third] = positions;
  assert.equal(await reader.find(first), undefined);
  const arrivals = await reader.find(third);
  assert.deepEqual(await arrivals?.unread(every, () => true), [next]);
  assert.deepEqual([third.last, next].map((name) => arrivals?.has(name)), [true, false]);
});

Deno.test("a position that names only a moment includes the events that had arrived by then", async () => {
  using directory = temporaryDirectory();
  const [before, after] = [nameAt(1), nameAt(2)];
  using writer = new ArrivalsWriter(directory.path);
  writer.add(before);
  writer.settled("2026-05-03T03:09:10.000000000Z");
  writer.add(after);
  await Promise.resolve();
  const arrivals = await new PastArrivalsReader(directory.path).find({ time: "2026-05-03T03:09:10.000000000Z" });
  assert.deepEqual([before, after].map((name) => arrivals?.has(name)), [true, false]);
  assert.deepEqual(await arrivals?.unread(every, () => true), [after]);
});

Deno.test("a server writes and reads the arrivals as soon as there are file descriptors", async () => {
  using directory = temporaryDirectory();
  const { openSync } = Deno;
  /** Lets a call that opens a file fail. */
  const failOnce = () => {
    let hasFailed = false;
    return replace("openSync", (path, options) => {
      if (hasFailed) return openSync(path, options);
      hasFailed = true;
      throw new Error("Too many open files (os error 24)");
    });
  };
  using writer = new ArrivalsWriter(directory.path);
  {
    using _ = failOnce();
    writer.settled("2026-05-03T03:09:10.000000000Z");
    await Promise.resolve();
  }
  writer.add(nameAt(1));
  await Promise.resolve();
  using _ = failOnce();
  const arrivals = await new PastArrivalsReader(directory.path).find({ time: "2026-05-03T03:09:10.000000000Z" });
  assert.deepEqual(await arrivals?.unread(every, () => true), [nameAt(1)]);
});

Deno.test("an event that another server finds after a listing does not count as removed", async () => {
  using directory = temporaryDirectory();
  const [removed, present] = [nameAt(1), nameAt(2)];
  make(directory.path, [present]);
  using writer = new ArrivalsWriter(directory.path);
  writer.settled("2026-05-03T03:09:10.000000000Z");
  for (const name of [removed, present]) writer.add(name);
  await Promise.resolve();
  const arrivals = await new PastArrivalsReader(directory.path).find({ time: "2026-05-03T03:09:10.000000000Z" });
  // The caller's listing has neither of them.
  assert.deepEqual(await arrivals?.unread(every, () => true), [removed]);
});

Deno.test("a server knows what each client has received, even if two clients resume at nearly the same time", async () => {
  using directory = temporaryDirectory();
  const time = "2026-05-03T03:09:10.000000000Z";
  using writer = new ArrivalsWriter(directory.path);
  writer.settled(time);
  writer.add(nameAt(1));
  await Promise.resolve();
  const reader = new PastArrivalsReader(directory.path);
  await reader.find({ time, last: nameAt(1) });
  writer.add(nameAt(2));
  await Promise.resolve();
  const arrivals = await reader.find({ time, last: nameAt(2) });
  assert.deepEqual([1, 2].map((at) => arrivals?.has(nameAt(at))), [true, true]);
});

Deno.test("a server that may not write in arrivals/ delivers its events", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  Deno.writeTextFileSync(`${directory.path}/arrivals`, "not a directory");
  await using bus = new DirectoryBus(directory.path, { recordsArrivals: true });
  await using events = bus.subscribe("n");
  await events.ready;
  const { id } = await bus.publish("n", "");
  assert.equal((await within(events.next(), "the event")).value?.id, id);
});

/** Returns a moment as a server reports it. */
function momentAt(milliseconds: number): string {
  return formatTime(1_777_777_777_000_000_000n + BigInt(milliseconds) * 1_000_000n);
}

/** Writes a file into `arrivals/`, as another user may. */
function plant(bus: string, name: string, lines: readonly string[]): void {
  Deno.mkdirSync(`${bus}/arrivals`, { recursive: true });
  Deno.writeTextFileSync(`${bus}/arrivals/${name}`, lines.map((line) => `${line}\n`).join(""));
}

Deno.test("a server ignores a file in arrivals/ with a line that no server writes", async () => {
  using directory = temporaryDirectory();
  const time = momentAt(0);
  plant(directory.path, "0123456789abcdef.0", [`=${time}`, nameAt(1)]);
  plant(directory.path, "fedcba9876543210.0", ["=", `=${momentAt(1)}`]);
  const reader = new PastArrivalsReader(directory.path);
  assert.deepEqual(await (await reader.find({ time }))?.unread(every, () => true), [nameAt(1)]);
  assert.equal(await reader.find({ time: momentAt(1) }), undefined);
});

Deno.test("events of a server that had ended before the client left do not count as removed since", async () => {
  using directory = temporaryDirectory();
  plant(directory.path, "0123456789abcdef.0", [`=${momentAt(0)}`, nameAt(1)]);
  plant(directory.path, "fedcba9876543210.0", [`=${momentAt(1000)}`]);
  const arrivals = await new PastArrivalsReader(directory.path).find({ time: momentAt(1000) });
  assert.deepEqual(await arrivals?.unread(every, () => true), []);
});

Deno.test("if a server has found no file in arrivals/, it looks there again when the next client comes", async () => {
  using directory = temporaryDirectory();
  const time = momentAt(0);
  const reader = new PastArrivalsReader(directory.path);
  assert.equal(await reader.find({ time }), undefined);
  reader.forget();
  assert.equal(await reader.find({ time }), undefined);
  reader.forget();
  plant(directory.path, "0123456789abcdef.0", [`=${time}`, nameAt(1)]);
  assert.deepEqual(await (await reader.find({ time }))?.unread(every, () => true), [nameAt(1)]);
});

Deno.test("a server reads no more of arrivals/ than servers write", async () => {
  using directory = temporaryDirectory();
  const lines = Array.from({ length: 300_000 }, (_, i) => `=${momentAt(i)}`);
  plant(directory.path, "0123456789abcdef.0", lines);
  const reader = new PastArrivalsReader(directory.path);
  assert.notEqual(await reader.find({ time: momentAt(0) }), undefined);
  assert.equal(await reader.find({ time: momentAt(299_999) }), undefined);
  for (const name of ["1123456789abcdef.0", "2123456789abcdef.0", "3123456789abcdef.0"]) {
    plant(directory.path, name, []);
    Deno.truncateSync(`${directory.path}/arrivals/${name}`, 30 * 1024 * 1024);
  }
  assert.equal(arrivalsFilesIn(directory.path).length, 2);
});

Deno.test("a made-up event does not make a server read the files in arrivals/ again", async () => {
  using directory = temporaryDirectory();
  const settled = { time: momentAt(0), last: nameAt(5) };
  plant(directory.path, "0123456789abcdef.0", [`=${settled.time}`, nameAt(1)]);
  const reader = new PastArrivalsReader(directory.path);
  assert.deepEqual(await (await reader.find(settled))?.unread(every, () => true), [nameAt(1)]);
  skipTime(10_000);
  let opened = 0;
  const openSync = Deno.openSync;
  using _counting = replace("openSync", (...args) => {
    opened++;
    return openSync(...args);
  });
  assert.deepEqual(await (await reader.find(settled))?.unread(every, () => true), [nameAt(1)]);
  assert.equal(opened, 0);
  plant(directory.path, "0123456789abcdef.0", [`=${settled.time}`, nameAt(1), nameAt(5), nameAt(6)]);
  skipTime(10_000);
  assert.deepEqual(await (await reader.find(settled))?.unread(every, () => true), [nameAt(6)]);
  assert.equal(opened, 1);
});

for (const lost of ["its position", "later arrivals"]) {
  Deno.test(`the gap of a client includes removed late events if the record of ${lost} is gone`, async () => {
    using directory = temporaryDirectory();
    const scene = new Scene(directory.path);
    scene.arrive(60_000);
    {
      await using bus = await startServer(directory.path);
      await scene.read(bus, 1);
    }
    for (const age of [100_000, 0, 0]) scene.arrive(age);
    if (lost === "its position") Deno.removeSync(`${directory.path}/arrivals`, { recursive: true });
    // Another server has removed its first file.
    else Deno.writeTextFileSync(`${directory.path}/arrivals/${"a".repeat(16)}.1`, `=${formatTime(systemClock())}\n`);
    await prune(directory.path, { keep: 1 });
    await using bus = await startServer(directory.path);
    await scene.read(bus, 2);
    assert.deepEqual([...scene.owed], []);
  });
}
