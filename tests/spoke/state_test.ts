/// <reference lib="dom" />
/** The last event of each topic, as programs and pages follow it. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/mod.ts";
import { Spoke, type State } from "../../lib/spoke/mod.ts";
import { BusError, FilterError } from "../../mod.ts";
import { LocalHub } from "../servers/hub/local_hub.ts";
import { until, within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** Returns the topics and payloads of a state. */
function readContent(state: State): Record<string, unknown> {
  return Object.fromEntries(Array.from(state, ([topic, { detail }]) => [topic, detail]));
}

Deno.test("a state holds the last event of each topic that matches, and follows them", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const [topic, color] of [["light.a", "red"], ["door", "open"], ["light.b", "red"], ["light.a", "green"]]) {
    await bus.publish(topic, color);
  }
  await using hub = await LocalHub.start(directory.path);
  await using spoke = new Spoke(hub.wsUrl);
  const state = spoke.state("light.*");
  const changes: string[] = [];
  state.addEventListener("change", ({ topic, detail }) => changes.push(`${topic} ${detail}`));
  await within(state.ready, "the state");
  assert.deepEqual(readContent(state), { "light.a": "green", "light.b": "red" });
  assert.deepEqual([state.size, state.has("light.b"), state.has("door")], [2, true, false]);
  const { id, time } = await bus.publish("light.c", "blue");
  await until("the change", () => changes.length === 3);
  assert.deepEqual(changes, ["light.b red", "light.a green", "light.c blue"]);
  const last = state.get("light.c");
  assert.deepEqual([last?.detail, last?.id, last?.time], ["blue", id, time]);
});

Deno.test("a state on a directory keeps the last event by date when an older one arrives late", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("a", "new");
  await using hub = await LocalHub.start(directory.path);
  await using spoke = new Spoke(hub.wsUrl);
  const state = spoke.state(">");
  await within(state.ready, "the state");
  await bus.publish("a", "old", { time: "2020-01-01T00:00:00.000000000Z" });
  await bus.publish("b", "last");
  await until("the last change", () => state.has("b"));
  assert.deepEqual(readContent(state), { a: "new", b: "last" });
});

Deno.test("a state reports that a hub stores no events, and closes with its Spoke", async () => {
  await using hub = await LocalHub.start("mem:");
  const spoke = new Spoke(hub.wsUrl);
  const refused = spoke.state("a");
  const reason = new Promise<string>((resolve) => {
    refused.addEventListener("error", ({ detail }) => resolve(detail.reason));
  });
  await assert.rejects(refused.ready, /a mem: bus keeps no events/);
  assert.match(await reason, /keeps no events/);
  assert.throws(() => spoke.state("a..b"), FilterError);
  await spoke.close();
  await assert.rejects(refused.ready, BusError);
  await assert.rejects(spoke.state("a").ready, /was closed/);
});

Deno.test("a state has the published value when strict parsers would refuse it", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("a", JSON.stringify({ text: "\ud83d" }));
  await using hub = await LocalHub.start(directory.path);
  await using spoke = new Spoke(hub.wsUrl);
  const state = spoke.state(">");
  await within(state.ready, "the state");
  assert.deepEqual(readContent(state), { a: { text: "\ud83d" } });
});
