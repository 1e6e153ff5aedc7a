/** `ollie doctor` and `ollie prune` name the work groups that block retention. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/open_raw.ts";
import { checkGroups } from "../../../lib/cli/commands/doctor/group_checks.ts";
import type { RawBus } from "../../../lib/core/bus/bus.ts";
import { ollie } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

async function createGroup(bus: RawBus, name: string, filter: string | string[]): Promise<void> {
  await using jobs = bus.work(name, filter);
  await jobs.ready;
}

/** Returns what `doctor` finds in the groups of a bus, some milliseconds from now. */
async function listFindings(bus: RawBus, laterMs = 0): Promise<string> {
  const findings = await checkGroups(bus, Date.now() + laterMs);
  return findings.map(({ found, remedy }) => `${found}: ${remedy}`).join("\n");
}

for (const store of ["dir:", "sqlite:"]) {
  Deno.test(`doctor and prune name only the groups that hold events on ${store}`, async () => {
    using directory = temporaryDirectory();
    const address = `${store}${directory.path}/bus`;
    await using bus = await openRawBus(address);
    for (const name of ["forgotten", "idle", "mail"]) await createGroup(bus, name, name);
    for (const topic of ["mail", "forgotten", "forgotten", "other", "other"]) await bus.publish(topic, "");

    const { stdout } = await ollie(["doctor", address]);
    assert.deepEqual(stdout.match(/(?<=^note +jobs +)the .*?(?=:)/gm), [
      "the group forgotten blocks retention with 2 jobs, since it has no worker",
      "the group mail blocks retention with 1 job, since it has no worker",
    ]);
    assert.match(stdout, /no worker: restart its workers, or discard all its jobs with /);
    assert.match(stdout, /^\w+ +space +\d+ % of the disk is in use, and [\d.]+ [KMG]iB are free/m);
    assert.match(
      (await callOllie(["prune", "--keep", "1", address])).stdout,
      /^removed 1 event .*; 3 events unfinished by the work groups forgotten, mail stay$/m,
    );
  });

  Deno.test(`doctor names the cause that keeps a group with a worker from finishing on ${store}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`${store}${directory.path}/bus`);
    await createGroup(bus, "g", ["a", "b"]);
    await using jobs = bus.work("g", "a");
    await bus.publish("a", "");
    const { value: job } = await jobs.next();
    assert.equal(await listFindings(bus, -60_000), "");
    assert.match(await listFindings(bus, 3_600_000), /since its oldest job is 1h old: .*ollie jobs retry/);
    await bus.groups?.pause("g");
    assert.match(await listFindings(bus), /since it is paused: run ollie jobs resume -g g BUS$/);
    await bus.groups?.resume("g");
    await job?.fail();
    assert.match(
      await listFindings(bus),
      /^the group g has 1 dead job, .*: run ollie jobs retry -g g BUS,/,
    );
    await bus.publish("b", "");
    assert.match(await listFindings(bus, 3_600_000), /no worker has the group's filter b\b.*remove-filter/);
  });
}
