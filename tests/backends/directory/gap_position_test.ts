/** The gaps of subscribers that resume at a position, or are far behind. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { pruneDirectory } from "../../support/prune.ts";
import { REJECT_ON_LOSS } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { make, nameAt } from "./bus_files.ts";
import { gap, resumeAt, told, toldFrom } from "./reported_gaps.ts";

const names = Array.from({ length: 10 }, (_, i) => nameAt(i));

Deno.test("a late event that prune removes is a gap, and a received event is not", async () => {
  const day = 86_400_000;
  const [received, late, last, old] = [nameAt(0), nameAt(1), nameAt(day), nameAt(-day)];
  for (const [arriving, expected] of [[old, [gap(undefined, old)]], [late, [late]]] as const) {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    make(directory.path, [received, last]);
    const start = bus.subscribe("n", { resumable: true });
    await start.ready;
    const from = resumeAt(start);
    await start.return();
    make(directory.path, [arriving]);
    await pruneDirectory(directory.path, { keep: 2 });
    assert.deepEqual(await toldFrom(bus, from), expected);
  }
});

Deno.test("a position records which events were removed before it was returned", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  make(directory.path, names);
  await pruneDirectory(directory.path, { keep: 6 });
  for (const from of ["start", "now"] as const) {
    await using subscription = bus.subscribe("n", { ...REJECT_ON_LOSS, from, resumable: true });
    await subscription.ready;
    assert.deepEqual(await toldFrom(bus, resumeAt(subscription)), from === "start" ? names.slice(4) : []);
  }
  await using subscription = bus.subscribe("n", { ...REJECT_ON_LOSS, resumable: true });
  await subscription.ready;
  const position = resumeAt(subscription);
  const later = [nameAt(100), nameAt(101)];
  make(directory.path, later);
  await pruneDirectory(directory.path, { keep: 1 });
  assert.deepEqual(await toldFrom(bus, position), [gap(undefined, later[0]), later[1]]);
});

Deno.test("a subscriber gets a gap for a live event that is removed before it has read any stored one", async () => {
  using directory = temporaryDirectory();
  make(directory.path, names.slice(0, 1));
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  await events.ready;
  const [removed, kept] = [await bus.publish("n", ""), await bus.publish("n", "")];
  await pruneDirectory(directory.path, { keep: 1 });
  assert.deepEqual(await told(events, 2), [gap(undefined, removed.id), kept.id]);
});
