/** `ollie work --persistent` on a SQLite bus. The slow tests have the other buses, and the rules that take time. */
import assert from "node:assert/strict";
import { openBus } from "../../../../../mod.ts";
import { needsLinux } from "../../../../support/linux.ts";
import { callOllie } from "../../../../support/shared_process.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";
import { publishRows } from "../../work_batches.ts";
import { checkCrash, drain, forEachJob } from "./rules.ts";

Deno.test(needsLinux("timeout", "a job that crashes its persistent command dies alone"), async () => {
  using directory = temporaryDirectory();
  await checkCrash(`sqlite:${directory.path}/bus.db`);
});

Deno.test("each job keeps its own output and result, although its process exits after the answer", async () => {
  using directory = temporaryDirectory();
  const address = `sqlite:${directory.path}/bus.db`;
  await publishRows(address, 3);
  const body = `echo "error $payload" >&2; answer ack '"result":1234567890123456789'$payload; sleep 0.05; exit`;
  assert.equal((await drain(address, "--retries 0", forEachJob(body))).code, 0);
  await using bus = await openBus(address);
  const jobs = await bus.jobs.jobs("g", ["done"]);
  assert.equal(jobs.length, 3);
  for (const [number, { id }] of jobs.entries()) {
    const { stdout } = await callOllie(["jobs", "show", "--json", address, id]);
    assert.match(stdout, new RegExp(`"result":1234567890123456789${number},`));
    assert.deepEqual(JSON.parse(stdout).attempts.map(({ output }: { output: string }) => output), [
      `error ${number}\n`,
    ]);
  }
});

Deno.test("a job that a process has only buffered loses no attempt when that exits", async () => {
  using directory = temporaryDirectory();
  const address = `sqlite:${directory.path}/bus.db`;
  await publishRows(address, 2);
  const body = `if mkdir ${directory.path}/once 2>&-; then read -r _; fi; answer ack; exit`;
  const { code, stderr } = await drain(address, "--batch 2 --retries 0", forEachJob(body));
  assert.equal(code, 0, stderr);
});
