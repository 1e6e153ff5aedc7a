/** The files of delayed events, where other users can write, too. */
import assert from "node:assert/strict";
import { DirectoryDelayedEvents } from "../../../lib/backends/directory/delayed/delayed_events.ts";
import { DuePublisher, DueScheduler } from "../../../lib/backends/directory/delayed/due_publisher.ts";
import { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import { until } from "../../support/deadline.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import { listNames } from "./bus_files.ts";

const DUE = "2020-01-01T00:00:00.000000000Z";
const NAME = "2020-01-01T00:00:00,000000000";

/** Publishes all events that are due. Returns their names and the errors. */
async function tick(bus: string): Promise<{ published: string[]; errors: string[] }> {
  const published: string[] = [];
  const errors: string[] = [];
  await using publisher = new DuePublisher(bus, {
    onPublished: (id) => void published.push(id),
    onFailure: (error) => void errors.push(error instanceof Error ? error.message : ""),
  });
  await publisher.publishDue(await publisher.delayed.list());
  return { published, errors };
}

Deno.test("events for the same moment keep their order and get names of their own", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const [one, other] = [new DirectoryDelayedEvents(path), new DirectoryDelayedEvents(path)];
  const added = await Promise.all(Array.from({ length: 100 }, (_, i) => one.add("n", new Uint8Array([i]), DUE, {})));
  const ids = added.map(({ id }) => id);
  assert.deepEqual(ids, ids.toSorted());
  for (let i = 0; i < 100; i++) ids.push((await other.add("n", new Uint8Array(), DUE, {})).id);
  assert.equal(new Set(ids).size, 200);
  const { published } = await tick(path);
  assert.deepEqual(published, listNames(path));
});

Deno.test("a publisher ignores links and directories in later/", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.writeTextFileSync(`${path}/secret`, "secret");
  await new DirectoryDelayedEvents(path).add("n", new Uint8Array(), DUE, {});
  Deno.symlinkSync(`${path}/secret`, `${path}/later/events/${NAME}+00:00_link`);
  Deno.mkdirSync(`${path}/later/events/${NAME}+00:00_directory`);
  const { published, errors } = await tick(path);
  assert.deepEqual([published.length, errors], [1, []]);
  assert.deepEqual(listNames(path), published);
});

Deno.test("a link in the place of later/, or of a directory in it, is refused", async () => {
  using directory = temporaryDirectory();
  const other = `${directory.path}/other`;
  for (const part of ["later", "later/events", "later/tmp"]) {
    const path = `${directory.path}/${part.replace("/", "-")}`;
    Deno.mkdirSync(`${path}/events`, { recursive: true });
    if (part !== "later") Deno.mkdirSync(`${path}/later`);
    Deno.mkdirSync(`${other}/events`, { recursive: true });
    Deno.writeTextFileSync(`${other}/events/${NAME}+00:00_n`, "");
    Deno.symlinkSync(part === "later" ? other : `${other}/events`, `${path}/${part}`);
    await using bus = new DirectoryBus(path);
    await assert.rejects(bus.publish("n", "", { due: "2999-01-01" }), /is a symbolic link, which is not followed/);
    if (part === "later/tmp") continue;
    await assert.rejects(bus.later.list(), /is a symbolic link, which is not followed/);
    await assert.rejects(bus.later.cancel(`${NAME}+00:00_n`), /is a symbolic link, which is not followed/);
    assert(exists(`${other}/events/${NAME}+00:00_n`));
  }
});

Deno.test("a publisher moves no event out of a directory that has replaced later/ since the listing", async () => {
  using directory = temporaryDirectory();
  const [path, other] = [`${directory.path}/bus`, `${directory.path}/other`];
  for (const bus of [path, other]) await new DirectoryDelayedEvents(bus).add("n", new Uint8Array(), DUE, {});
  const errors: unknown[] = [];
  await using publisher = new DuePublisher(path, { onFailure: (error) => void errors.push(error) });
  const names = await publisher.delayed.list();
  Deno.removeSync(`${path}/later`, { recursive: true });
  Deno.symlinkSync(`${other}/later`, `${path}/later`);
  assert.equal(await publisher.publishDue(names), false);
  assert.match(String(errors), /is a symbolic link, which is not followed/);
  assert.deepEqual([listNames(path), listNames(`${other}/later`).length], [[], 1]);
});

Deno.test("an event whose headers are damaged is published without them", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const { id } = await new DirectoryDelayedEvents(path).add("n", new Uint8Array(), DUE, { headers: { a: "b" } });
  Deno.writeTextFileSync(`${path}/later/headers/${id}`, "{");
  const { published: [published], errors } = await tick(path);
  assert.deepEqual(errors, []);
  assert.match(published, /\+00:00_n$/);
});

Deno.test("a cancel keeps the headers of a new event that takes the same name", async () => {
  using directory = temporaryDirectory();
  const [one, other] = [new DirectoryDelayedEvents(directory.path), new DirectoryDelayedEvents(directory.path)];
  const add = (delayed: DirectoryDelayedEvents, a: string) =>
    delayed.add("n", new Uint8Array(), DUE, { headers: { a } });
  const { id } = await add(one, "1");
  const [, added] = await Promise.all([one.cancel(id), add(other, "2")]);
  assert.deepEqual([added.id, (await one.read(id))?.headers], [id, { a: "2" }]);
});

Deno.test("a new event is published although the process stalled during the last listing", async () => {
  using directory = temporaryDirectory();
  const delayed = new DirectoryDelayedEvents(directory.path);
  await delayed.add("first", new Uint8Array(), DUE, {});
  const published: string[] = [];
  const { now } = performance;
  // The listing starts in the constructor, and so seems to take an hour.
  performance.now = () => now.call(performance) - 3_600_000;
  await using scheduler = new DueScheduler(directory.path, { onPublished: (id) => void published.push(id) });
  performance.now = now;
  await until("the first event", () => published.length === 1);
  await delayed.add("second", new Uint8Array(), DUE, {});
  await until("the second event", () => {
    scheduler.poll();
    return published.length === 2;
  });
});
