/** Checks what `add_events.sh` has stored in the sample of any backend. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import type { RawBus } from "../../../../lib/core/bus/bus.ts";
import { link } from "../../../../lib/core/link/link.ts";
import { until } from "../../../support/deadline.ts";
import { take } from "../../../support/reading.ts";
import { readTexts } from "../../sqlite/database.ts";

/** The checks by their titles. `path` is where the sample was unpacked, followed by the NAME of the script. */
export const EVENT_CHECKS: Readonly<Record<string, (bus: RawBus, path: string) => Promise<void>>> = {
  async "reports a gap only to the cursor that has missed a pruned event"(bus, path) {
    assert.deepEqual(await readTexts(bus, { cursor: `${path}.behind` }, "log"), ["GAP", "kept"]);
    assert.deepEqual(await readTexts(bus, { cursor: `${path}.ahead` }, "log"), ["kept"]);
  },

  async "keeps its retained events, and replaces them"(bus) {
    assert.deepEqual(await readTexts(bus, {}, "color"), ["red", "green", "blue"]);
    assert.deepEqual(await readTexts(bus, { from: "latest" }, "color"), ["blue"]);
    assert.deepEqual(await readTexts(bus, { from: "retained" }, "color"), ["green"]);
    assert.deepEqual(await readTexts(bus, { from: "retained" }, "lamp"), []);
    await bus.publish("color", "white", { headers: { retain: "true" } });
    assert.deepEqual(await readTexts(bus, { from: "retained" }, "color"), ["white"]);
  },

  async "keeps each byte of a binary payload"(bus) {
    for (const from of ["start", "retained"] as const) {
      await using events = bus.subscribe("photo:*", { from });
      const [{ topic, headers, payload }] = await take(events, 1);
      assert.deepEqual([topic, { ...headers }], ["photo:zoë/1", { "content-type": "image/png", retain: "true" }]);
      assert.deepEqual([...payload], Array.from({ length: 768 }, (_, at) => at % 256));
    }
  },

  async "resumes its links, which copy no event twice or back"(bus, path) {
    await using peer = await openRawBus(`${path}.peer`, { log() {} });
    for (const [source, target, topic] of [[peer, bus, "chat.in"], [bus, peer, "chat.out"]] as const) {
      await using events = target.subscribe(topic, { from: "start" });
      assert.deepEqual((await take(events, 1))[0].via, [await source.identity()]);
    }
    const readChat = async (end: RawBus) => (await readTexts(end, { onGap() {} }, "chat.*")).sort();
    const logged: string[] = [];
    const options = { filter: "chat.*", log: (message: string) => logged.push(message) };
    await bus.publish("chat.new", "new");
    {
      await using _inbound = await link(peer, bus, { ...options, cursor: `${path}.inbound` });
      await using _outbound = await link(bus, peer, { ...options, cursor: `${path}.outbound` });
      await until("the pending event", async () => (await readChat(bus)).includes("pending"));
      await until("the new event", async () => (await readChat(peer)).includes("new"));
    }
    for (const end of [bus, peer]) assert.deepEqual(await readChat(end), ["in", "new", "out", "pending"]);
    assert.deepEqual(logged, []);
  },
};
