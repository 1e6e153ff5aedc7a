/** The gaps of subscribers that resume at a position, or are far behind. */
import { DirectoryBus, prune } from "../../../lib/backends/directory/mod.ts";
import { within } from "../../support/deadline.ts";
import { REJECT_ON_LOSS } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { listNames, make, nameAt } from "./bus_files.ts";
import { gap, resumeAt, told, toldFrom } from "./reported_gaps.ts";
import { replace } from "./scripted_watch.ts";
import assert from "node:assert/strict";

const names = Array.from({ length: 10 }, (_, i) => nameAt(i));

Deno.test("a client that is far behind gets one gap for 2000 removed events, without a look at each of their files", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await using standing = bus.subscribe("n", { from: "start", resumable: true });
  await bus.publish("n", "");
  await within(standing.next(), "the first event");
  const from = resumeAt(standing);
  for (let i = 0; i < 2000; i++) await bus.publish("n", "");
  await prune(directory.path, { keep: 2 });
  const left = listNames(directory.path);

  let looks = 0;
  const lstatSync = Deno.lstatSync;
  using _counting = replace("lstatSync", (path) => {
    looks++;
    return lstatSync(path);
  });
  await using resumed = bus.subscribe("n", { ...REJECT_ON_LOSS, from });
  const [missed, ...events] = await told(resumed, 3);
  assert.match(String(missed), /^gap /);
  assert.deepEqual(events, left);
  assert(looks < 500, `${looks} files were looked at`);
});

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
    await prune(directory.path, { keep: 2 });
    assert.deepEqual(await toldFrom(bus, from), expected);
  }
});

Deno.test("a position records which events were removed before it was returned", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  make(directory.path, names);
  await prune(directory.path, { keep: 6 });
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
  await prune(directory.path, { keep: 1 });
  assert.deepEqual(await toldFrom(bus, position), [gap(undefined, later[0]), later[1]]);
});

Deno.test("a subscriber that prune overtakes gets one gap, and looks for at most a page of the removed files", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 2000 }, (_, i) => nameAt(i));
  make(directory.path, names);
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  assert.deepEqual(await told(events, 1), [names[0]]);
  await prune(directory.path, { keep: 1 });
  const looked = new Set<string | URL>();
  const { lstatSync } = Deno;
  // Count no listing or watch event.
  await bus.summary();
  using _counting = replace("lstatSync", (path) => {
    looked.add(path);
    return lstatSync(path);
  });
  assert.deepEqual(await told(events, 2), [gap(names[0], names[1998]), names[1999]]);
  assert(looked.size < 500, `${looked.size} files were looked at`);
});

Deno.test("a subscriber gets a gap for a live event that is removed before it has read any stored one", async () => {
  using directory = temporaryDirectory();
  make(directory.path, names.slice(0, 1));
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  await events.ready;
  const [removed, kept] = [await bus.publish("n", ""), await bus.publish("n", "")];
  await prune(directory.path, { keep: 1 });
  assert.deepEqual(await told(events, 2), [gap(undefined, removed.id), kept.id]);
});
