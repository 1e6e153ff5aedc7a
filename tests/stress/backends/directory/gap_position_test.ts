/** Gaps of thousands of events. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { listNames, make, nameAt } from "../../../backends/directory/bus_files.ts";
import { gap, resumeAt, told } from "../../../backends/directory/reported_gaps.ts";
import { replace } from "../../../backends/directory/scripted_watch.ts";
import { within } from "../../../support/deadline.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { REJECT_ON_LOSS } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a client that is far behind gets one gap for 2000 removed events, without a look at each of their files", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await using standing = bus.subscribe("n", { from: "start", resumable: true });
  await bus.publish("n", "");
  await within(standing.next(), "the first event");
  const from = resumeAt(standing);
  for (let i = 0; i < 2000; i++) await bus.publish("n", "");
  await pruneDirectory(directory.path, { keep: 2 });
  const left = listNames(directory.path);
  // Its watch may still be reporting the removed files, and those looks must not count.
  await bus.close();
  await using reader = new DirectoryBus(directory.path);

  let looks = 0;
  const lstatSync = Deno.lstatSync;
  using _counting = replace("lstatSync", (path) => {
    looks++;
    return lstatSync(path);
  });
  await using resumed = reader.subscribe("n", { ...REJECT_ON_LOSS, from });
  const [missed, ...events] = await told(resumed, 3);
  assert.match(String(missed), /^gap /);
  assert.deepEqual(events, left);
  assert(looks < 500, `${looks} files were looked at`);
});

Deno.test("a subscriber that prune overtakes gets one gap, and looks for at most a page of the removed files", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 2000 }, (_, i) => nameAt(i));
  make(directory.path, names);
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  assert.deepEqual(await told(events, 1), [names[0]]);
  await pruneDirectory(directory.path, { keep: 1 });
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
