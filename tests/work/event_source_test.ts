/** The position of a work group in a directory. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { EventSource } from "../../lib/backends/directory/work/event_source.ts";
import { make, nameAt } from "../backends/directory/bus_files.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("the position of a work group stays short while the group reads thousands of stored events", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 8000 }, (_, i) => nameAt(i, "a".repeat(100)));
  make(directory.path, names, "");
  await using bus = new DirectoryBus(directory.path);
  const open = (position: string) => new EventSource((options) => bus.subscribe(">", options), position);
  const source = open("");
  await source.ready;
  const read: string[] = [];
  while (read.length < 7000) {
    read.push(...await source.next(1000) ?? []);
    assert(source.position().length < 100, source.position());
  }
  await source.stop();
  source.close();
  // The next process goes on right there.
  const next = open(source.position());
  await next.ready;
  read.push(...await next.next(1000) ?? []);
  assert.deepEqual(read, names);
  await next.stop();
  next.close();
});
