/** The position of a work group in a directory, where there is no room for a new file. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { EventSource, readPosition } from "../../lib/backends/directory/work/event_source.ts";
import type { SubscribeOptions } from "../../mod.ts";
import { make, nameAt } from "../backends/directory/bus_files.ts";
import { replace } from "../backends/directory/follow/scripted_watch.ts";
import { within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("the position of a work group stays short while the group reads thousands of stored events", async () => {
  using directory = temporaryDirectory();
  const names = Array.from({ length: 8000 }, (_, i) => nameAt(i, "a".repeat(100)));
  make(directory.path, names, "");
  const group = "work/g";
  Deno.mkdirSync(`${directory.path}/${group}`, { recursive: true });
  await using bus = new DirectoryBus(directory.path);
  const open = (position: string) => {
    const subscribe = (options?: SubscribeOptions) => bus.subscribe(">", options);
    return new EventSource({ bus: directory.path, group, subscribe, position, isSynced: false });
  };
  const source = open("");
  await source.ready;
  let position = source.position("");
  const read: string[] = [];
  while (read.length < 7000) {
    read.push(...await source.next(1000) ?? []);
    position = source.position(position);
    const { seen } = readPosition(`${directory.path}/${group}`, position).position;
    assert(seen.length <= 4000, `after ${read.length} events, the position names ${seen.length} of them`);
  }
  await source.stop();
  source.close();
  // The next process goes on right there.
  const next = open(position);
  await next.ready;
  read.push(...await next.next(1000) ?? []);
  assert.deepEqual(read, names);
  await next.stop();
  next.close();
});

Deno.test("a worker joins once there are file descriptors to read the position of the group", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const last = bus.work("g");
  await last.ready;
  await last.return();
  await bus.publish("n", "red");
  const { openSync } = Deno;
  let failures = 0;
  using _ = replace("openSync", (path, options) => {
    if (!`${path}`.includes("/position.") || failures === 3) return openSync(path, options);
    failures++;
    throw new Error("Too many open files (os error 24)");
  });
  await using jobs = bus.work("g");
  assert.equal((await within(jobs.next(), "the job")).value?.text(), "red");
  assert.equal(failures, 3);
});
