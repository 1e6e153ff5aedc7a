/** An idle worker records twice a minute how far it has come. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { openBus } from "../../../../../mod.ts";
import { OLLIE, Running } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

Deno.test("a new filter goes back less than a minute before the old worker was killed", async () => {
  using directory = temporaryDirectory();
  await Promise.all([`${directory.path}/bus`, `sqlite:${directory.path}/bus.db`].map(async (address) => {
    await using bus = await openBus(address, { log() {} });
    await bus.publish("a", "ready\n");
    await using old = new Running([...OLLIE, "work", "-g", "g", "-e", "a", "-j", "2", address, "--", "cat"]);
    await old.stdout.next();
    await bus.publish("b", "passed");
    await setTimeout(59_000);
    old.signal("SIGKILL");
    await old.status;
    await bus.publish("b", "after the kill");
    const texts: string[] = [];
    await bus.work("g", "b", (job) => texts.push(job.text())).drain();
    assert.deepEqual(texts, ["after the kill"]);
  }));
});
