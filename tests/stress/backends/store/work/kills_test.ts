/** Six workers of `ollie work` run real commands, and are killed hundreds of times. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../../lib/backends/mod.ts";
import { OLLIE, ollie, Running } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

const WORKERS = 6;
const MAX_PAYLOAD_BYTES = 200_000;

/** Number of unfinished jobs. They are few, so that the job of a killed worker soon has its next attempt. */
const BACKLOG = 4 * WORKERS;

/**
 * The command. It reports into a file in the directory `$0`, since its worker may be dead. Half of the commands sleep
 * for `$1` seconds. All their processes hold a lock, and the sleeping one is in another process group.
 */
const SCRIPT = `
  exec 9>"$0/$OLLIE_TOPIC"
  flock -n -E 9 9 || { [ $? = 9 ] && echo "$OLLIE_TOPIC at-once" >>"$0/report"; exit 1; }
  bytes=$(wc -c) || exit 1
  [ "$bytes" = "$OLLIE_HEADER_BYTES" ] || echo "$OLLIE_TOPIC cut" >>"$0/report"
  [ $(((bytes + OLLIE_ATTEMPT) % 2)) = 0 ] || { echo sleeping; timeout 200 sleep $1; } || exit 1
  echo "$OLLIE_TOPIC done" >>"$0/report"
  echo ended`;

for (const [scheme, total] of [["dir:", 500], ["sqlite:", 60]] as const) {
  Deno.test(`${scheme} no job is lost, cut or run twice at once while workers are killed ${total} times`, () =>
    killAndCheck(scheme, total));
}

async function killAndCheck(scheme: string, total: number): Promise<void> {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = await openRawBus(`${scheme}${path}/bus`);
  const args = [
    "-g",
    "g",
    "-j",
    "2",
    "--retries",
    `${total}`,
    "--backoff",
    "1ms",
    `${scheme}${path}/bus`,
    "--",
    "sh",
    "-c",
  ];
  args.push(SCRIPT, path);

  const topics: string[] = [];
  const fillBacklog = async () => {
    const [group] = await bus.groups?.list() ?? [];
    while (topics.length < (group?.done ?? 0) + BACKLOG) {
      const topic = `job${topics.length}`;
      topics.push(topic);
      const bytes = 1 + Math.floor(Math.random() * MAX_PAYLOAD_BYTES);
      await bus.publish(topic, new Uint8Array(bytes), { headers: { bytes: `${bytes}` } });
    }
  };

  let kills = 0;
  const killWorkers = async () => {
    while (kills < total) {
      // One worker in five is killed about when it starts its first command. Each other one has a command that sleeps.
      const isEarly = kills++ % 5 === 0;
      await using worker = new Running([...OLLIE, "work", ...args, "100"]);
      assert.equal(await worker.stderr.next(), "ollie work: working on the group g");
      await fillBacklog();
      while (!isEarly && (await worker.stdout.next() ?? assert.fail("the worker has exited")) !== "sleeping") {
        await fillBacklog();
      }
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 30));
      worker.signal("SIGKILL");
      assert.equal((await worker.status).signal, "SIGKILL");
    }
  };
  await Promise.all(Array.from({ length: WORKERS }, killWorkers));

  const { code, stderr } = await ollie(["work", "--drain", ...args, "0"]);
  const report = Deno.readTextFileSync(`${path}/report`).split("\n");
  assert.deepEqual({
    lost: topics.filter((topic) => !report.includes(`${topic} done`)),
    cut: report.filter((line) => line.endsWith(" cut")),
    atOnce: report.filter((line) => line.endsWith(" at-once")),
  }, { lost: [], cut: [], atOnce: [] });
  assert.equal(code, 0, stderr);
  assert.equal((await bus.groups?.list())?.[0].done, topics.length);
}
