/** `ollie work --batch`: one command for many jobs. */
import assert from "node:assert/strict";
import { openBus } from "../../../../mod.ts";
import { checkNightlyImport } from "../../../cli/commands/nightly_import.ts";
import {
  checkBadRow,
  checkPause,
  checkPoisonRow,
  drainInBatches,
  publishRows,
} from "../../../cli/commands/work_batches.ts";
import { startWork } from "../../../cli/commands/working.ts";
import { until } from "../../../support/deadline.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { testOnEachBus } from "./work/each_bus.ts";

testOnEachBus("a bad row of a batch dies alone", checkBadRow);

testOnEachBus("a row that kills the worker of its batch dies alone", checkPoisonRow);

testOnEachBus("no command starts in a paused group", checkPause);

testOnEachBus("status 75 postpones a whole batch, at no cost", async (bus, directory) => {
  await publishRows(bus, 3);
  const script = `if mkdir ${directory}/once 2>/dev/null; then exit 75; fi; echo "$OLLIE_ATTEMPT"; wc -l >&2`;
  const { code, stdout, stderr } = await drainInBatches(
    bus,
    ["--batch", "9", "--retries", "0", "--backoff", "1ms"],
    script,
  );
  assert.equal(code, 0, stderr);
  assert.match(stdout, /^(1\n)+$/);
  assert.equal(stderr.match(/^ *\d+$/gm)?.reduce((sum, count) => sum + Number(count), 0), 3);
});

testOnEachBus("each job of a batch finds its output", async (bus) => {
  await publishRows(bus, 3);
  await drainInBatches(bus, ["--batch", "9"], "echo loaded $(wc -l)");
  for (const id of (await callOllie(["events", "-f", "{id}", bus])).stdout.trim().split("\n")) {
    assert.equal((await callOllie(["jobs", "logs", "-g", "g", bus, id])).stdout, "loaded 3\n");
  }
});

testOnEachBus("a cancelled job stops its batch, and costs the others no attempt", async (address, directory) => {
  await publishRows(address, 3);
  const script = `if mkdir ${directory}/once 2>/dev/null; then echo started; exec sleep 600; fi`;
  await using worker = await startWork(address, ["--batch", "3", "--retries", "0"], script);
  assert.equal(await worker.stdout.next(), "started");
  await using bus = await openBus(address);
  await bus.jobs.cancel("g", [(await bus.jobs.jobs("g"))[1].id]);
  await until("two jobs that are done", async () => (await bus.jobs.list())[0].done === 2);
  const jobs = await bus.jobs.jobs("g", ["done", "cancelled"]);
  assert.deepEqual(jobs.map(({ state, failures }) => `${state} ${failures}`), ["done 0", "cancelled 0", "done 0"]);
});

testOnEachBus(
  "a nightly import loads each good row once, through kills and a second scan",
  (bus, directory) => checkNightlyImport(bus, directory, "30d"),
);

Deno.test("ollie work refuses the options that do not go with batches", async () => {
  for (
    const [options, reason] of [
      ["--batch 5 --reply", "--batch and --reply do not go together"],
      ["--persistent --batch 5 --batch-wait 1s", "--batch-wait and --persistent do not go together"],
      ["--batch-wait 1s", "--batch-wait needs --batch N"],
      ["--batch 5001 -j 2", "a worker holds 10000 at most"],
    ]
  ) {
    const { code, stderr } = await callOllie(["work", "-g", "g", ...options.split(" "), "./bus", "--", "true"]);
    assert(code === 2 && stderr.includes(reason), stderr);
  }
});
