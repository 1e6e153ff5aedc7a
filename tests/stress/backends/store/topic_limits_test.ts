/** Limits that apply to each topic by itself, on a directory and a SQLite bus. */
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { openRawBus, type RawBus, type RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { until } from "../../../support/deadline.ts";
import { pruneDatabase, pruneDirectory } from "../../../support/prune.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

function readTexts(bus: RawBus, filter = ">", options: RawSubscribeOptions = {}): Promise<string[]> {
  const events = bus.subscribe(filter, { from: "start", until: "now", onGap() {}, ...options });
  return Array.fromAsync(events, ({ payload }) => new TextDecoder().decode(payload));
}

for (
  const [store, scheme, prune] of [["a directory", "", pruneDirectory], [
    "a SQLite bus",
    "sqlite:",
    pruneDatabase,
  ]] as const
) {
  Deno.test(`${store} reports a gap only to the topics that were above their limit`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    await using bus = await openRawBus(scheme + path);
    const { id } = await bus.publish("chat:hr", "first");
    await bus.publish("chat:hr", "second");
    // More topics than `DIR/pruned` names, and more events than the recent tier holds.
    for (const round of ["0123", "4567"]) {
      for (const text of round) {
        await Promise.all(Array.from({ length: 600 }, (_, room) => bus.publish(`chat:${room}`, text, { sync: false })));
      }
      await prune(path, { keepPerTopic: 2 });
    }
    assert.equal((await readTexts(bus)).length, 1202);
    const gaps = new Set<string>();
    const resume = (topic: string) => readTexts(bus, topic, { from: { after: id }, onGap: () => gaps.add(topic) });
    assert.deepEqual([await resume("chat:hr"), await resume("chat:0")], [["second"], ["6", "7"]]);
    assert.deepEqual([...gaps], ["chat:0"]);
  });

  Deno.test(`a hub on ${store} keeps the history of a room when a user floods another`, async () => {
    using directory = temporaryDirectory();
    const [tokens, address] = [`${directory.path}/tokens`, `${scheme}${directory.path}/bus`];
    const { stdout: token } = await callOllie(["token", "add", tokens, "bob", "--topics", "chat:garden"]);
    await using bus = await openRawBus(address);
    await bus.publish("chat:hr", "minutes");
    const rules = ["topic=chat:*,keep-per-topic=1000,max-bytes-per-topic=2M", "max-bytes=2M"];
    await using hub = await HubProcess.start(
      "--tokens",
      tokens,
      ...rules.map((rule) => `--retention=${rule}`),
      address,
    );
    const headers = { authorization: `Bearer ${token.trim()}`, "content-encoding": "gzip" };
    const body = new Uint8Array(gzipSync("x".repeat(100_000)));
    for (let posts = 0; posts < 25; posts++) {
      await until("an accepted post", async () => {
        const response = await fetch(`http://127.0.0.1:${hub.port}/pub/chat:garden`, {
          method: "POST",
          headers,
          body,
        });
        assert(response.ok || response.status === 429, await response.text());
        return response.ok;
      });
    }
    await until("a pruned room", async () => (await readTexts(bus, "chat:garden")).length <= 20);
    assert.deepEqual(await readTexts(bus, "chat:hr"), ["minutes"]);
  });
}
