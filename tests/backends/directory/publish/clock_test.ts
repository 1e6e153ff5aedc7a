/** A clock that is set back while no subscriber and no worker runs. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { within } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Publishes an event, then subscribes and works until it has come both ways. Each time, the bus is opened again. */
async function pass(path: string, text: string): Promise<void> {
  await using bus = new DirectoryBus(`${path}/bus`);
  await bus.publish("a", text);
  const events = bus.subscribe("a", { from: "start", cursor: `${path}/cursor`, ack: "manual" });
  for await (const event of events) {
    await event.ack();
    if (event.text() === text) break;
  }
  const jobs = bus.work("g");
  for await (const job of jobs) {
    await job.ack();
    if (job.text() === text) break;
  }
}

Deno.test("a subscriber and a worker miss no event after the clock has been set back by an hour", async () => {
  using directory = temporaryDirectory();
  const { now } = Date;
  try {
    // A cursor remembers each event of the last seconds by its id. So the events here are ten seconds apart.
    for (let ahead = 3_600_000; ahead < 3_640_000; ahead += 10_000) {
      Date.now = () => now() + ahead;
      await within(pass(directory.path, `${ahead}`), "the event");
    }
    Date.now = now;
    for (const text of ["a", "b"]) await within(pass(directory.path, text), "the event after the change");
  } finally {
    Date.now = now;
  }
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  assert.equal((await bus.groups.list())[0].jobs.waiting, 0);
});
