/** The events of a work group on a full disk. */
import assert from "node:assert/strict";
import { formatName } from "../../../lib/backends/directory/names/name.ts";
import { EventSource, readPosition } from "../../../lib/backends/directory/work/event_source.ts";
import { BusEvent, type Subscription } from "../../../mod.ts";
import { fillRest, isFull, smallDisk } from "../../support/small_disk.ts";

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

Deno.test("the position of a work group stays readable when the disk has no room for a new file", async () => {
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
});
