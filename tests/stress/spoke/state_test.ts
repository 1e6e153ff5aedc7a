/** The state of a Spoke whose hub is killed. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { RestartedHub } from "../../servers/hub/running_hub.ts";
import { until, within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a state reports once each topic that changed while the hub was away", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const topic of ["a", "b", "c"]) await bus.publish(topic, "0");
  await using hub = await RestartedHub.start(directory.path);
  await using spoke = new Spoke(hub.url);
  const state = spoke.state(">");
  await within(state.ready, "the state");
  const changes: string[] = [];
  state.addEventListener("change", ({ topic, detail }) => changes.push(`${topic} ${detail}`));
  await hub.kill();
  for (let i = 1; i <= 5; i++) await bus.publish("a", `${i}`);
  await bus.publish("d", "6");
  await hub.restart();
  await until("the last change", () => state.has("d"));
  await bus.publish("b", "7");
  await until("a later change", () => state.get("b")?.detail === 7);
  assert.deepEqual(changes, ["a 5", "d 6", "b 7"]);
});
