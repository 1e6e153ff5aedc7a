/** Limits that apply to each topic by itself, on a directory and a SQLite bus. */
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { openRawBus, type RawBus, type RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import type { PrunePolicy } from "../../../../mod.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { until } from "../../../support/deadline.ts";
import { pruneDatabase, pruneDirectory } from "../../../support/prune.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const TOPICS = ["chat:hr", "chat:a", "log", "chat:b", "chat:a", "log", "chat:b", "chat:a"];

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
  Deno.test(`prune limits each topic of ${store} by itself`, async () => {
    const table: [PrunePolicy, kept: string][] = [
      [{ keepPerTopic: 1 }, "0567"],
      [{ maxBytesPerTopic: 600, keepPerTopic: 3 }, "0234567"],
      [{ filter: "chat:*", keepPerTopic: 0 }, "25"],
      [{ maxBytesPerTopic: 300, keepLatest: true }, "0567"],
      [{ keepPerTopic: 2, olderThanMs: 3_600_000 }, "0234567"],
      [{ keepPerTopic: 2, olderThanMs: 0 }, ""],
      [{ rules: [{ filter: "chat:a" }], keepPerTopic: 1 }, "014567"],
      [{ rules: [{ filter: "chat:*", keepPerTopic: 2 }], maxBytes: 300 }, "034567"],
    ];
    for (const [policy, kept] of table) {
      using directory = temporaryDirectory();
      const path = `${directory.path}/bus`;
      await using bus = await openRawBus(scheme + path);
      await Promise.all(TOPICS.map((topic, at) => bus.publish(topic, `${at}`)));
      const publishedAt = Date.now();
      await until("a later time", () => Date.now() > publishedAt + 2);
      assert.equal((await prune(path, { ...policy, dryRun: true })).events, TOPICS.length - kept.length);
      await prune(path, policy);
      assert.equal((await readTexts(bus)).join(""), kept, JSON.stringify(policy));
    }
  });

  Deno.test(`an event dated in the future pushes no other out of its topic on ${store}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`${scheme}${directory.path}/bus`);
    for (const text of ["old", "new"]) await bus.publish("a", text);
    await bus.publish("a", "ahead", { time: "2200-01-01T00:00:00.000000000Z" });
    await prune(`${directory.path}/bus`, { keepPerTopic: 1 });
    assert.deepEqual(await readTexts(bus), ["new", "ahead"]);
  });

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
