/** The events that clients of a hub receive when events have old names, connections are lost, and the hub is killed. */
import assert from "node:assert/strict";
import { formatName } from "../../../../lib/backends/store/event_name.ts";
import { systemClock } from "../../../../lib/platform/time/clock.ts";
import { HubBus } from "../../../../lib/backends/mod.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { EventStream } from "../../../servers/hub/event_stream.ts";
import { RestartedHub } from "../../../servers/hub/running_hub.ts";
import { within } from "../../../support/deadline.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Three publishers that write into one directory. The payload of each event is its number. */
class Publishers {
  readonly path: string;
  count = 0;
  readonly #used = new Set<string>();

  constructor(path: string) {
    this.path = path;
    for (const part of ["tmp", "events"]) Deno.mkdirSync(`${path}/${part}`);
  }

  /** Adds a number of events. One in three has the present time in its name, the others an earlier one. */
  publish(count: number): void {
    for (let i = 0; i < count; i++) this.#arrive([0, 40, 4000 * this.count][this.count % 3]);
  }

  /** Adds a number of events that have the present time in their names. */
  publishNow(count: number): void {
    for (let i = 0; i < count; i++) this.#arrive(0);
  }

  #arrive(age: number): void {
    let name;
    // The clock has steps of 0.24 µs. So an event dated 40 ms ago could get the name of one from then, and replace it.
    do name = formatName(systemClock() - BigInt(age) * 1_000_000n, "n"); while (this.#used.has(name));
    this.#used.add(name);
    Deno.writeTextFileSync(`${this.path}/tmp/${name}`, String(this.count++));
    Deno.renameSync(`${this.path}/tmp/${name}`, `${this.path}/events/${name}`);
  }
}

/** The events that a client has received: the count of each number. */
class Received {
  readonly times: number[] = [];
  #waits: { readonly count: number; resolve(): void } | undefined;
  #different = 0;

  add(number: number): void {
    if (this.times[number] === undefined) this.#different++;
    this.times[number] = (this.times[number] ?? 0) + 1;
    if (this.#waits !== undefined && this.#different >= this.#waits.count) this.#waits.resolve();
  }

  /** Waits until so many different numbers have arrived. */
  async until(count: number): Promise<void> {
    if (this.#different >= count) return;
    await within(
      new Promise<void>((resolve) => this.#waits = { count, resolve }),
      `${count} events, after ${this.#different}`,
    );
  }

  get repeated(): number {
    return this.times.filter((times) => times > 1).length;
  }
}

/** Runs four rounds. In each, events arrive while the client is connected, and while the hub is away. */
async function rounds(hub: RestartedHub, publishers: Publishers, received: Received): Promise<void> {
  for (let round = 0; round < 4; round++) {
    publishers.publish(30);
    await received.until(publishers.count);
    publishers.publish(10);
    await hub.kill();
    publishers.publish(30);
    await hub.restart();
    publishers.publish(10);
    await received.until(publishers.count);
  }
}

Deno.test("a subscription receives each event once when its hub is killed, also events with old names", async () => {
  using directory = temporaryDirectory();
  const publishers = new Publishers(directory.path);
  publishers.publish(50);
  await using hub = await RestartedHub.start(directory.path);
  await using bus = new HubBus(hub.url);
  await using events = bus.subscribe("n", { from: "start" });
  const received = new Received();
  const reading = (async () => {
    for await (const { payload } of events) received.add(Number(new TextDecoder().decode(payload)));
  })();
  await rounds(hub, publishers, received);
  await events.return();
  await reading;
  assert.equal(received.repeated, 0);
});

Deno.test("a Spoke receives each event once when its hub is killed, also events with old names", async () => {
  using directory = temporaryDirectory();
  const publishers = new Publishers(directory.path);
  await using hub = await RestartedHub.start(directory.path);
  await using spoke = new Spoke(hub.url);
  const received = new Received();
  spoke.addEventListener("n", ({ detail }) => received.add(Number(detail)));
  spoke.addEventListener("__missed", ({ detail }) => assert.fail(String(detail.reason)));
  await spoke.ready;
  await rounds(hub, publishers, received);
  assert.equal(received.repeated, 0);
});

Deno.test("an event stream that resumes has each event, and repeats none while the hub runs", async () => {
  using directory = temporaryDirectory();
  const publishers = new Publishers(directory.path);
  publishers.publish(20);
  await using hub = await RestartedHub.start(directory.path);
  const received = new Received();
  const url = hub.url.replace("ws:", "http:");
  let id = "";
  /** Reads as an EventSource does, until all events have arrived. */
  const read = async () => {
    await using stream = await EventStream.open(`${url}sub/n?replay=all`, id === "" ? {} : { "Last-Event-ID": id });
    while (received.times.length < publishers.count || received.times.includes(undefined as unknown as number)) {
      received.add(JSON.parse((await stream.event()).data).payload);
      if (stream.lastId !== "") id = stream.lastId;
    }
  };
  await read();
  for (let round = 0; round < 5; round++) {
    publishers.publish(30);
    await read();
  }
  assert.equal(received.repeated, 0);
  for (let round = 0; round < 3; round++) {
    await hub.kill();
    publishers.publish(30);
    await hub.restart();
    publishers.publish(10);
    await read();
  }
});

Deno.test("an event stream that resumes at a restarted hub has each event once, and a gap only for what it has not received", async () => {
  using directory = temporaryDirectory();
  const publishers = new Publishers(directory.path);
  await using hub = await RestartedHub.start(directory.path);
  const url = `${hub.url.replace("ws:", "http:")}sub/n`;
  let id = "";
  /** Reads a number of events as an EventSource does. Returns their payloads, and the types of others. */
  const read = async (count: number) => {
    await using stream = await EventStream.open(url, id === "" ? {} : { "Last-Event-ID": id });
    const read = [];
    while (read.length < count) {
      const { event, data } = await stream.event();
      read.push(event === "message" ? JSON.parse(data).payload : event);
      id = stream.lastId;
    }
    return read;
  };
  {
    await using stream = await EventStream.open(url);
    id = stream.lastId;
  }
  publishers.publishNow(5);
  assert.deepEqual(await read(5), [0, 1, 2, 3, 4]);
  await hub.kill();
  publishers.publishNow(2);
  // Only events that the client has received are removed.
  await pruneDirectory(directory.path, { keep: 2 });
  await hub.restart();
  assert.deepEqual(await read(2), [5, 6]);
  await hub.kill();
  publishers.publishNow(3);
  await pruneDirectory(directory.path, { keep: 1 });
  await hub.restart();
  assert.deepEqual(await read(2), ["__gap", 9]);
});
