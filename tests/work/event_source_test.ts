/** The position of a work group in a directory, where there is no room for a new file. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { BusEvent, type SubscribeOptions, type Subscription } from "../../mod.ts";
import { formatName } from "../../lib/backends/directory/names/name.ts";
import { EventSource, readPosition } from "../../lib/backends/directory/work/event_source.ts";
import { within } from "../deadline.ts";
import { make, nameAt } from "../directory/bus_files.ts";
import { replace } from "../directory/scripted_watch.ts";
import { fillRest, isFull, mayMount, smallDisk } from "../small_disk.ts";
import { temporaryDirectory } from "../temporary.ts";

/** Returns a subscription whose events are all settled as soon as they have been read. */
function settledEvents(count: number): Subscription {
  let number = 0;
  const next = () => {
    if (number === count) return Promise.resolve({ done: true, value: undefined } as const);
    const time = new Date(number);
    const id = formatName(BigInt(number++) * 1_000_000n, "a".repeat(100));
    return Promise.resolve(
      {
        done: false,
        value: new BusEvent({ id, time: time.toISOString(), topic: "a", payload: new Uint8Array() }),
      } as const,
    );
  };
  const end = () => Promise.resolve({ done: true, value: undefined } as const);
  return {
    ready: Promise.resolve(undefined),
    settled: "2999-01-01T00:00:00.000000000Z",
    caughtUp: false,
    listed: undefined,
    ack: () => Promise.resolve(),
    next,
    return: end,
    [Symbol.asyncIterator]() {
      return this;
    },
    [Symbol.asyncDispose]: async () => void await end(),
  };
}

Deno.test({
  name: "the position of a work group stays readable when the disk has no room for a new file",
  ignore: !mayMount(),
  async fn() {
    using disk = smallDisk("size=1m");
    const group = "work/g";
    Deno.mkdirSync(`${disk.path}/events`);
    Deno.mkdirSync(`${disk.path}/${group}`, { recursive: true });
    const source = new EventSource({
      bus: disk.path,
      group,
      subscribe: () => settledEvents(1010),
      position: "",
      isSynced: false,
    });
    await source.ready;
    source.position("");
    // This makes the file long enough to be replaced by the next call.
    await source.next(1000);
    const before = source.position("");
    await source.next(10);
    fillRest(disk.path);
    assert.throws(() => source.position(before), isFull);
    for (const { name } of [...Deno.readDirSync(disk.path)]) {
      if (name.startsWith("rest.")) Deno.removeSync(`${disk.path}/${name}`);
    }
    // The group tries again once there is room.
    const { after, seen } = readPosition(`${disk.path}/${group}`, source.position(before)).position;
    const last = formatName(1009n * 1_000_000n, "a".repeat(100));
    assert([after, ...seen].some((event) => event?.id === last));
    source.close();
  },
});

Deno.test("the position of a work group stays short while the group reads thousands of stored events", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 8000 }, (_, i) => nameAt(i, "a".repeat(100)));
  make(directory.path, names, "");
  const group = "work/g";
  Deno.mkdirSync(`${directory.path}/${group}`, { recursive: true });
  await using bus = new DirectoryBus(directory.path);
  const open = (position: string) => {
    const subscribe = (options?: SubscribeOptions) => bus.subscribe(">", options);
    return new EventSource({ bus: directory.path, group, subscribe, position, isSynced: false });
  };
  const source = open("");
  await source.ready;
  let position = source.position("");
  const read: string[] = [];
  while (read.length < 7000) {
    read.push(...await source.next(1000) ?? []);
    position = source.position(position);
    const { seen } = readPosition(`${directory.path}/${group}`, position).position;
    assert(seen.length <= 4000, `after ${read.length} events, the position names ${seen.length} of them`);
  }
  await source.stop();
  source.close();
  // The next process goes on right there.
  const next = open(position);
  await next.ready;
  read.push(...await next.next(1000) ?? []);
  assert.deepEqual(read, names);
  await next.stop();
  next.close();
});

Deno.test("a worker joins once there are file descriptors to read the position of the group", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const last = bus.work("g");
  await last.ready;
  await last.return();
  await bus.publish("n", "red");
  const { openSync } = Deno;
  let failures = 0;
  using _ = replace("openSync", (path, options) => {
    if (!`${path}`.includes("/position.") || failures === 3) return openSync(path, options);
    failures++;
    throw new Error("Too many open files (os error 24)");
  });
  await using jobs = bus.work("g");
  assert.equal((await within(jobs.next(), "the job")).value?.text(), "red");
  assert.equal(failures, 3);
});
