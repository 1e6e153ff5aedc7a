/** `ollie work`: the input of a command, and how its exit status decides about the job. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { ollie, type Running } from "../../../support/ollie.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { jobThatIs, startWork } from "../../../cli/commands/working.ts";

async function interrupt(running: Running): Promise<void> {
  running.signal("SIGINT");
  assert.equal((await running.status).signal, "SIGINT");
}

Deno.test("the command gets the payload as its input and the other fields as environment variables", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { id, time } = await bus.publish("color", "red\n");
  await bus.publish("size", "1\n");
  await using running = await startWork(
    directory.path,
    ["-e", "color"],
    'cat; echo "$OLLIE_TOPIC $OLLIE_ID $OLLIE_TIME $OLLIE_ATTEMPT $OLLIE_GROUP"; echo warning >&2',
  );
  assert.deepEqual(await running.stdout.take(2), ["red", `color ${id} ${time} 1 g`]);
  assert.equal(await running.stderr.next(), "warning");
  await interrupt(running);
  assert.deepEqual(await bus.groups.jobs("g"), []);
});

Deno.test("a job is retried when its command fails, and keeps the end of standard error", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { id } = await bus.publish("color", "red");
  await using running = await startWork(directory.path, ["--backoff", "1h"], "echo no disk >&2; exit 3");
  const { failures, reason } = await jobThatIs("retrying", bus);
  assert.deepEqual([failures, reason], [1, "exit status 3\nno disk"]);
  assert.deepEqual(await running.stderr.take(2), [
    "no disk",
    `ollie work: g: attempt 1 of color ${id} failed: exit status 3`,
  ]);
});

Deno.test("a job is dead after the last attempt", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  const options = ["--backoff", "1ms..10ms", "--retries", "2"];
  await using running = await startWork(directory.path, options, "echo $OLLIE_ATTEMPT; kill -9 $$");
  const { failures, reason } = await jobThatIs("dead", bus);
  assert.deepEqual([failures, reason], [3, "it was ended by SIGKILL"]);
  assert.deepEqual(await running.stdout.take(3), ["1", "2", "3"]);
});

Deno.test("a job is dead at once after an exit status of --dead-on", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  await using _running = await startWork(directory.path, ["--dead-on", "65", "--dead-on", "66"], "exit 66");
  const { failures, reason } = await jobThatIs("dead", bus);
  assert.deepEqual([failures, reason], [1, "exit status 66"]);
});

Deno.test("with --reply, the output of the command answers a request", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const script = 'read n; [ "$n" != x ] || { echo "not a number" >&2; exit 1; }; echo $((2 * n))';
  await using _running = await startWork(directory.path, ["--reply", "--retries", "1", "--backoff", "1ms"], script);
  assert.equal((await bus.request("double", "21\n")).text(), "42\n");
  await assert.rejects(bus.request("double", "x\n"), /the request "double" failed: exit status 1 not a number$/);
  assert.equal((await jobThatIs("dead", bus)).failures, 2);
});

Deno.test("--drain runs the delayed events that are overdue at its start", async () => {
  using directory = temporaryDirectory();
  const count = 300;
  {
    await using bus = new DirectoryBus(directory.path);
    const { now } = Date;
    using _earlier = replaceMethod(Date, "now", () => now() - 7_200_000);
    const due = new Date(now() - 3_600_000).toISOString();
    await Promise.all(
      Array.from({ length: count }, (_, n) => bus.publish(n < count - 1 ? "other" : "mail", "", { due })),
    );
    assert.equal((await bus.later.list()).length, count);
  }
  const { code, stdout } = await ollie([
    "work",
    "-g",
    "g",
    "-e",
    "mail",
    "--drain",
    directory.path,
    "--",
    "echo",
    "ran",
  ]);
  assert.deepEqual([code, stdout], [0, "ran\n"]);
});

Deno.test("--drain fails if its start finds that a job has died of the last worker's kill", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  await using killed = await startWork(directory.path, ["--retries", "0"], "echo started; exec sleep 600");
  await killed.stdout.next();
  killed.signal("SIGKILL");
  await killed.status;
  const drain = () => ollie(["work", "-g", "g", "--drain", directory.path, "--", "true"]);
  assert.deepEqual([(await drain()).code, (await drain()).code], [1, 0]);
});
