/** A subscriber that is far behind a prune. It must pass removed events faster than the next prune removes more. */
import assert from "node:assert/strict";
import { EventFiles } from "../../../../lib/backends/directory/event_files.ts";
import { DirectoryBus, prune } from "../../../../lib/backends/directory/mod.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { make, nameAt } from "../bus_files.ts";

Deno.test("a subscriber opens only the first file of a gap, once a listing has shown that the others are gone", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 100 }, (_, i) => nameAt(i));
  make(directory.path, names);
  await using bus = new DirectoryBus(directory.path);
  const gaps: unknown[] = [];
  const events = bus.subscribe(">", { from: "start", onGap: ({ after, until }) => gaps.push([after, until.id]) });
  assert.equal((await events.next()).value?.id, names[0]);
  await prune(directory.path, { keep: 1 });
  // This lists the directory.
  await bus.subscribe(">", { from: "start" }).ready;
  const opened: string[] = [];
  const { read } = EventFiles.prototype;
  EventFiles.prototype.read = function (name) {
    opened.push(name);
    return read.call(this, name);
  };
  try {
    assert.equal((await events.next()).value?.id, names[99]);
  } finally {
    EventFiles.prototype.read = read;
  }
  assert.deepEqual(gaps, [[names[0], names[98]]]);
  assert.deepEqual(opened, [names[1], names[99]]);
});
