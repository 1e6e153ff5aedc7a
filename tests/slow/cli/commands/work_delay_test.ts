/** `ollie work`: a command that names the delay of its next attempt. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { publishRows } from "../../../cli/commands/work_batches.ts";
import { jobThatIs, startWork } from "../../../cli/commands/working.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const HOUR_MS = 3_600_000;

/** Returns the whole hours until each retry of the group `g`. */
async function listHoursToWait(bus: DirectoryBus): Promise<number[]> {
  const jobs = await bus.groups.jobs("g");
  return jobs.flatMap(({ due }) => due === undefined ? [] : Math.round((Date.parse(due) - Date.now()) / HOUR_MS));
}

for (const [text, status, failures] of [["5h", 1, 1], ["4h 60m", 75, 0], ["18000\\r", 1, 1]] as const) {
  Deno.test(`after status ${status}, a job waits for the delay ${text} that its command has named`, async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    await bus.publish("call", "");
    const script = `printf '${text}\\n' > "$OLLIE_DELAY_FILE"; echo "$OLLIE_DELAY_FILE"; exit ${status}`;
    await using running = await startWork(directory.path, ["--backoff", "100h"], script);
    assert.equal((await jobThatIs("retrying", bus)).failures, failures);
    assert.deepEqual(await listHoursToWait(bus), [5]);
    const path = await running.stdout.next() ?? assert.fail();
    assert.throws(() => Deno.statSync(path), Deno.errors.NotFound);
  });
}

Deno.test("the backoff applies after a delay that is not a duration", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("call", "");
  await using running = await startWork(
    directory.path,
    ["--backoff", "100h"],
    'echo soon > "$OLLIE_DELAY_FILE"; exit 1',
  );
  assert.match(await running.stderr.next() ?? "", /has written "soon" to \$OLLIE_DELAY_FILE, not a duration/);
  await jobThatIs("retrying", bus);
  assert.ok((await listHoursToWait(bus))[0] >= 50);
});

Deno.test("a delay gives a job no attempt beyond --retries", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("call", "");
  await using _running = await startWork(directory.path, ["--retries", "0"], 'echo 1h > "$OLLIE_DELAY_FILE"; exit 1');
  await jobThatIs("dead", bus);
});

Deno.test("after status 75, all jobs of a batch wait for its delay", async () => {
  using directory = temporaryDirectory();
  await publishRows(directory.path, 3);
  await using bus = new DirectoryBus(directory.path);
  const options = ["--batch", "3", "--batch-wait", "1h", "--backoff", "100h"];
  await using _running = await startWork(directory.path, options, 'echo 5h > "$OLLIE_DELAY_FILE"; exit 75');
  await until("three retries", async () => (await listHoursToWait(bus)).length === 3);
  assert.deepEqual(await listHoursToWait(bus), [5, 5, 5]);
});
