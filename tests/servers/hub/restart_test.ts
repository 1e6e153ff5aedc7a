/** A restart of a hub repeats no event and omits none. */
import assert from "node:assert/strict";
import { DirectoryBus, HubBus } from "../../../lib/backends/mod.ts";
import type { StartPosition } from "../../../lib/core/bus/position/position.ts";
import { type ServedHub, serveHub } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { until, within } from "../../support/deadline.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { Switchboard } from "./switchboard.ts";

/** A directory, and a hub on it that keeps its address when it restarts. */
class Scene implements AsyncDisposable {
  readonly directory = temporaryDirectory();
  readonly #publisher = new DirectoryBus(this.directory.path);
  readonly #line = new Switchboard(0);
  readonly url = `ws://127.0.0.1:${this.#line.port}/`;
  #running: { readonly bus: DirectoryBus; readonly hub: ServedHub } | undefined;

  async start(): Promise<void> {
    const bus = new DirectoryBus(this.directory.path);
    const hub = await serveHub(bus, { port: 0, dashboard: false });
    this.#running = { bus, hub };
    this.#line.target = Number(new URL(hub.url).port);
  }

  async stop(): Promise<void> {
    await this.#running?.hub.close();
    await this.#running?.bus.close();
    this.#running = undefined;
  }

  /** Publishes an event, dated in the given year or now, and waits until it has its place in the order of the bus. */
  async publish(topic: string, payload: string, year?: number): Promise<void> {
    await using arrived = this.#publisher.subscribe(topic);
    await arrived.ready;
    await this.#publisher.publish(topic, payload, { time: year === undefined ? undefined : newYear(year) });
    await within(arrived.next(), "the published event");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    await this.#line[Symbol.asyncDispose]();
    await this.#publisher.close();
    this.directory[Symbol.dispose]();
  }
}

function newYear(year: number): string {
  return `${year}-01-01T00:00:00.000000000Z`;
}

/** Each start, with the stored events that it selects. */
const STARTS: readonly (readonly [from: StartPosition, stored: readonly string[]])[] = [
  ["now", []],
  ["start", ["a2021", "b2024", "a2023", "a2022", "b2020"]],
  ["latest", ["b2024", "a2023"]],
  // By arrival, so that the pages of older events have exactly the others.
  [{ last: 3 }, ["a2023", "a2022", "b2020"]],
  [{ since: newYear(2021) }, ["a2021", "b2024", "a2023", "a2022"]],
];

async function store(scene: Scene): Promise<void> {
  for (const text of STARTS[1][1]) await scene.publish(text[0], text, Number(text.slice(1)));
}

for (const [from, stored] of STARTS) {
  const name = JSON.stringify(from);

  Deno.test(`a subscription from ${name} returns each event once across restarts, also a late one`, async () => {
    await using scene = new Scene();
    await store(scene);
    await scene.start();
    await using bus = new HubBus(scene.url);
    await using events = bus.subscribe(["a", "b"], { ...REJECT_ON_LOSS, from });
    await events.ready;
    for (const year of [2010, 2000]) {
      await scene.stop();
      await scene.publish("a", "away");
      await scene.publish("b", "late", year);
      await scene.start();
      await scene.publish("a", "back");
      const expected = [...year === 2010 ? stored : [], "away", "late", "back"];
      assert.deepEqual(await takeTexts(events, expected.length), expected);
    }
  });

  Deno.test(`a subscription from ${name} continues at another hub after each of its positions`, async () => {
    await using scene = new Scene();
    await store(scene);
    await scene.start();
    await using bus = new HubBus(scene.url);
    await using events = bus.subscribe(["a", "b"], { ...REJECT_ON_LOSS, from });
    await events.ready;
    const positions = [events.position];
    for (const _ of stored) {
      await takeTexts(events, 1);
      positions.push(events.position);
    }
    await scene.stop();
    await scene.publish("b", "late", 2000);
    await scene.start();
    // An attempt to connect from before the start would fail a new subscription.
    assert.deepEqual(await takeTexts(events, 1), ["late"]);
    for (const [index, after = ""] of positions.entries()) {
      const rest = await Array.fromAsync(
        bus.subscribe(["a", "b"], { ...REJECT_ON_LOSS, from: { after }, until: "now" }),
      );
      assert.deepEqual(rest.map((event) => event.text()), [...stored.slice(index), "late"]);
    }
  });
}

Deno.test("a filter that was added later gets no earlier event after a restart, and every later one", async () => {
  await using scene = new Scene();
  await scene.start();
  await using spoke = new Spoke(scene.url);
  const heard: unknown[] = [];
  spoke.addEventListener("a", ({ detail }) => heard.push(detail));
  await spoke.ready;
  await scene.publish("b", "before", 2999);
  await scene.publish("a", "first");
  await until("the first event", () => heard.length === 1);
  spoke.addEventListener("b", ({ detail }) => heard.push(detail));
  await spoke.ready;
  await scene.stop();
  await scene.publish("b", "late", 2000);
  await scene.start();
  await scene.publish("a", "last");
  await until("the last event", () => heard.includes("last"));
  assert.deepEqual(heard, ["first", "late", "last"]);
});

Deno.test("a subscription learns why it gets all stored events again if the index was deleted", async () => {
  await using scene = new Scene();
  await scene.start();
  await using bus = new HubBus(scene.url);
  await using events = bus.subscribe("a", REJECT_ON_LOSS);
  await events.ready;
  await bus.publish("a", "first");
  assert.deepEqual(await takeTexts(events, 1), ["first"]);
  await scene.stop();
  Deno.removeSync(`${scene.directory.path}/index`, { recursive: true });
  await scene.start();
  await assert.rejects(within(events.next(), "the gap"), /^GapError: .* all stored events follow/);
  assert.deepEqual(await takeTexts(events, 1), ["first"]);
});
