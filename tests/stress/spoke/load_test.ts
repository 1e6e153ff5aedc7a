/** A `Spoke` under load, while its hub is killed. */
import assert from "node:assert/strict";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { RestartedHub } from "../../servers/hub/running_hub.ts";
import { announced } from "../../spoke/announced.ts";
import { until, within } from "../../support/deadline.ts";
import { OLLIE, ollie, Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a Spoke receives every event once, in order, through 12 kills of the hub", async () => {
  using directory = temporaryDirectory();
  await using hub = await RestartedHub.start(directory.path);
  await using spoke = new Spoke(hub.url);
  const heard: unknown[] = [];
  let waiting: { readonly count: number; resolve(): void } | undefined;
  spoke.addEventListener("n", ({ detail }) => {
    heard.push(detail);
    if (heard.length === waiting?.count) waiting.resolve();
  });
  spoke.addEventListener("__missed", ({ detail }) => assert.fail(detail.reason));
  const heardAll = (count: number) =>
    within(
      new Promise<void>((resolve) => heard.length >= count ? resolve() : waiting = { count, resolve }),
      `${count} events`,
    );
  await within(spoke.ready, "readiness");

  await using publisher = new Running([...OLLIE, "pub", "--lines", "-v", directory.path, "n"]);
  let written = 0;
  const write = async (count: number) => {
    await publisher.write(Array.from({ length: count }, () => `${written++}\n`).join(""));
    await publisher.stdout.take(count);
  };
  for (let kill = 0; kill < 12; kill++) {
    const writing = write(30);
    // The hub is killed when some events are in flight, none, or all.
    if (kill % 3 !== 0) await heardAll(written - (kill % 3 === 1 ? 15 : 0));
    const disconnected = announced(spoke, "__disconnected");
    await hub.kill();
    await Promise.all([writing, disconnected]);
    await write(30);
    await hub.restart();
    await within(spoke.ready, "readiness");
    await write(5);
  }
  await heardAll(written);
  await write(1);
  await heardAll(written);
  assert.deepEqual(heard, Array.from({ length: written }, (_, i) => i));
});

Deno.test("a Spoke receives every event of another process once when the hub is killed and restarted", async () => {
  using directory = temporaryDirectory();
  await using hub = await RestartedHub.start(directory.path);
  await using spoke = new Spoke(hub.url);
  const heard: number[] = [];
  const { promise: heardLast, resolve } = Promise.withResolvers<void>();
  spoke.addEventListener<number>("n", ({ detail }) => heard.push(detail));
  spoke.addEventListener("last", () => resolve());
  await within(spoke.ready, "readiness");

  await using publisher = new Running([...OLLIE, "pub", "--lines", "-v", directory.path, "n"]);
  let written = 0;
  let over = false;
  const writing = (async () => {
    while (!over) {
      await publisher.write(`${written++}\n`);
      await publisher.stdout.next();
    }
  })();
  for (let kill = 0; kill < 5; kill++) {
    const soFar = heard.length;
    await until("more events", () => heard.length > soFar + 20);
    await hub.kill();
    await hub.restart();
  }
  over = true;
  await writing;
  await ollie(["pub", "-d", "", directory.path, "last"]);
  await within(heardLast, "the last event");
  // An event that was published while the hub started may still be in flight.
  await until("all published events", () => heard.length >= written);
  assert.deepEqual(heard.toSorted((a, b) => a - b), Array.from({ length: written }, (_, i) => i));
});

Deno.test("a Spoke loses no event that it publishes when the hub is killed and restarted", async () => {
  using directory = temporaryDirectory();
  await using hub = await RestartedHub.start(directory.path);
  await using spoke = new Spoke(hub.url);
  await within(spoke.ready, "readiness");
  let published = 0;
  const publish = (count: number) => {
    for (let i = 0; i < count; i++) spoke.dispatchEvent(new CustomEvent("n", { detail: published++ }));
  };
  for (let kill = 0; kill < 5; kill++) {
    publish(200);
    await hub.kill();
    publish(200);
    await hub.restart();
  }
  publish(1);
  await within(spoke.close(), "the end");
  await using bus = await openRawBus(directory.path);
  const stored = bus.subscribe("n", { from: "start", until: "now" });
  const numbers = await Array.fromAsync(stored, (event) => Number(event.text()));
  assert.deepEqual(numbers, Array.from({ length: published }, (_, i) => i));
});
