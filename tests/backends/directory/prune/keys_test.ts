/** Prune and retention bound the files beside the events. */
import assert from "node:assert/strict";
import { DirectoryBus, prune, startRetention } from "../../../../lib/backends/directory/mod.ts";
import { until } from "../../../support/deadline.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { make, readPayloads } from "../bus_files.ts";

function listKeys(directory: string): string[] {
  return Array.from(Deno.readDirSync(directory), ({ name }) => name).filter((name) => name.length === 32);
}

function deliver(bus: DirectoryBus, id: string): Promise<unknown> {
  return bus.publish("hook", id, { deduplicationId: id, deduplicationWindow: "days" });
}

Deno.test("prune removes the key of a webhook when it removes its event", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  for (const id of "abc") await deliver(bus, id);
  await prune(path, { keep: 1, dryRun: true });
  assert.equal(listKeys(`${path}/deliveries`).length, 3);
  await prune(path, { keep: 1 });
  assert.equal(listKeys(`${path}/deliveries`).length, 1);
  for (const id of "caa") await deliver(bus, id);
  assert.deepEqual(readPayloads(path), ["c", "a"]);
});

Deno.test("prune leaves the key of a webhook while a publisher has locked it", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await deliver(bus, "a");
  const [key] = listKeys(`${path}/deliveries`);
  {
    using file = Deno.openSync(`${path}/deliveries/${key}`);
    file.lockSync(true);
    await prune(path, { keep: 0 });
  }
  assert.deepEqual(listKeys(`${path}/deliveries`), [key]);
  await deliver(bus, "a");
  assert.deepEqual(readPayloads(path), ["a"]);
});

Deno.test("retention removes the keys of webhooks with their events", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await deliver(bus, "first");
  await using _ = startRetention(path, { keep: 2, log: assert.fail });
  for (const id of "abcde") await deliver(bus, id);
  await until("two keys", () => listKeys(`${path}/deliveries`).length === 2);
});

Deno.test("retention removes expired keys when no event has come since its last run", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  for (const deduplicationId of "ab") await bus.publish("n", "", { deduplicationId });
  Deno.utimeSync(`${path}/events`, 0, 0);
  await using _ = startRetention(path, { keep: 10, log: assert.fail });
  const { now } = performance;
  let aheadMs = 0;
  performance.now = () => now.call(performance) + aheadMs;
  try {
    for (const key of listKeys(`${path}/keys`)) {
      Deno.utimeSync(`${path}/keys/${key}`, 0, 0);
      await until("the removal of the key", () => {
        aheadMs += 1000;
        return !exists(`${path}/keys/${key}`);
      });
    }
  } finally {
    performance.now = now;
  }
});

Deno.test("prune removes keys, markers and unfinished files when their time is long ago or far ahead", async () => {
  for (const days of [-5, 365]) {
    using directory = temporaryDirectory();
    const { path } = directory;
    make(path, []);
    const key = "0".repeat(32);
    const unfinished = `unfinished-id-${crypto.randomUUID()}`;
    const stale = [`keys/${key}`, "keys/2999-01-01T00:00", `deliveries/${key}`, "headers/x", unfinished];
    const time = new Date(Date.now() + days * 86_400_000);
    for (const part of ["keys", "deliveries", "headers"]) Deno.mkdirSync(`${path}/${part}`);
    for (const file of [...stale, "unfinished-notes"]) {
      Deno.writeTextFileSync(`${path}/${file}`, "");
      Deno.utimeSync(`${path}/${file}`, time, time);
    }
    await prune(path, {});
    assert.deepEqual([...stale, "unfinished-notes"].filter((file) => exists(`${path}/${file}`)), ["unfinished-notes"]);
  }
});
