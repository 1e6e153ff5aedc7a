/** The rules of `ollie work --batch`, for a test of any bus. */
import assert from "node:assert/strict";
import { openBus } from "../../../mod.ts";
import { until } from "../../support/deadline.ts";
import { ollie } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { startWork } from "./working.ts";

/** Publishes the numbers from 0 as rows. */
export async function publishRows(bus: string, count: number): Promise<void> {
  const stdin = Array.from({ length: count }, (_, number) => `${number}\n`).join("");
  const { code, stderr } = await callOllie(["pub", "-l", bus, "row"], { stdin });
  assert.equal(code, 0, stderr);
}

/** Drains the group `g` in batches, with a script for `sh`. A batch that waits to be full makes the test hang. */
export function drainInBatches(bus: string, options: readonly string[], script: string) {
  return ollie(["work", "-g", "g", "--drain", "--batch-wait", "1h", ...options, bus, "--", "sh", "-c", script]);
}

/** Checks on an empty bus that each row is loaded once, and that a bad one dies alone. */
export async function checkBadRow(bus: string): Promise<void> {
  await publishRows(bus, 25);
  const script = `rows=$(cat); case $rows in *'"payload":13}'*) exit 1 ;; esac; echo "$rows"; echo`;
  const { code, stdout, stderr } = await drainInBatches(bus, ["--batch", "10", "--retries", "0"], script);
  assert.equal(code, 1, stderr);
  const batches = stdout.trim().split("\n\n").map((batch) => batch.split("\n"));
  assert.deepEqual(batches.map(({ length }) => length), [10, 3, 1, 5, 5]);
  const lines = (await callOllie(["events", "--json", bus])).stdout.trim().split("\n");
  assert.deepEqual(batches.flat(), lines.toSpliced(13, 1));
  assert.match(stderr, /the batch of 10 jobs from row \S+ failed: exit status 1; its halves run next\n/);
  assert.match(stderr, /; 1 job has died/);
}

/** Checks on an empty bus that a row which kills its worker dies alone, also without retries. */
export async function checkPoisonRow(bus: string): Promise<void> {
  await publishRows(bus, 4);
  const script = `rows=$(cat); case $rows in *'"payload":2}'*) kill -9 $PPID; exit ;; esac; echo "$rows"`;
  let loaded = "";
  for (let run = 0; run < 3; run++) {
    loaded += (await drainInBatches(bus, ["--batch", "10", "--retries", "0"], script)).stdout;
  }
  assert.deepEqual(loaded.match(/\d(?=\}$)/gm)?.sort(), ["0", "1", "3"]);
}

/** Checks on an empty bus that the jobs of a batch which fails in a paused group return to it. */
export async function checkPause(address: string): Promise<void> {
  await publishRows(address, 4);
  const script = `trap 'exit 1' USR1; [ $(wc -l) = 4 ] || exit 0; echo $$; sleep 600 & wait`;
  await using worker = await startWork(address, ["--batch", "4", "--retries", "0"], script);
  const pid = Number(await worker.stdout.next());
  await using bus = await openBus(address);
  await bus.jobs.pause("g");
  Deno.kill(pid, "SIGUSR1");
  await until(
    "jobs without a worker",
    async () => (await bus.jobs.jobs("g")).every(({ worker }) => worker === undefined),
  );
  const states = (await bus.jobs.jobs("g")).map(({ state, failures }) => `${state} ${failures}`);
  assert.deepEqual(states, Array(4).fill("waiting 0"));
}
