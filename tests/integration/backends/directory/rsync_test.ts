/** rsync copies `events/` before `headers/`, into a bus that is in use. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { shell } from "../../../support/ollie.ts";
import { awaitReady, REJECT_ON_LOSS, take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a subscriber of a copy receives the events of rsync with their headers, and no expired one", async () => {
  using directory = temporaryDirectory();
  const [original, path] = [`${directory.path}/original`, `${directory.path}/copy`];
  await using source = new DirectoryBus(original);
  await source.publish("old", "", { ttlMs: 1 });
  await source.publish("bell", "", { headers: { who: "ann" } });
  await source.publish("linked", "", { headers: { who: "bob" }, via: ["0".repeat(32)] });
  // This event takes a second, and so separates the others from their headers.
  await source.publish("large", new Uint8Array(1_000_000));
  Deno.mkdirSync(`${path}/events`, { recursive: true });
  await using bus = new DirectoryBus(path);
  await using events = await awaitReady(bus.subscribe(">", REJECT_ON_LOSS));
  const [received, { code }] = await Promise.all([
    take(events, 3),
    shell(`rsync -a --bwlimit=1000 ${original}/ ${path}/`),
  ]);
  assert.equal(code, 0);
  assert.deepEqual(received.map(({ topic, headers }) => [topic, headers?.who]), [
    ["bell", "ann"],
    ["linked", "bob"],
    ["large", undefined],
  ]);
});
