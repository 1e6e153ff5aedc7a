/** Workers on a small disk. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import { within } from "../../support/deadline.ts";
import { fillRest, smallDisk } from "../../support/small_disk.ts";

Deno.test("an answer on a full disk is recorded once there is room", async () => {
  using disk = smallDisk("size=2m");
  const bus = new DirectoryBus(disk.path);
  const count = 200;
  for (let i = 0; i < count; i++) await bus.publish("a", `${i}`);
  const jobs = bus.work("g");
  const { value: first } = await jobs.next();
  const warning = fullWarning();
  // Others have used the room that the groups keep for themselves.
  Deno.removeSync(`${disk.path}/work/reserve`);
  fillRest(disk.path);
  // Some answers still fit in the last block of the journal.
  const working = (async () => {
    let done = 1;
    await first?.ack();
    for await (const job of jobs) {
      await job.ack();
      if (++done === count) return;
    }
  })();
  await within(warning, "the warning");
  for (const { name } of [...Deno.readDirSync(disk.path)]) {
    if (name.startsWith("rest.")) Deno.removeSync(`${disk.path}/${name}`);
  }
  await within(working, "the last answer");
  const [{ done, jobs: left }] = await bus.groups.list();
  assert.deepEqual([done, left], [count, { waiting: 0, running: 0, retrying: 0, dead: 0 }]);
  await bus.close();
});

/** Resolves when a work group warns that the disk is full. */
function fullWarning(): Promise<true> {
  const { warn } = console;
  return new Promise((resolve) => {
    console.warn = (message: string) => {
      console.warn = warn;
      assert.match(message, /no space left on device; trying again/);
      resolve(true);
    };
  });
}
