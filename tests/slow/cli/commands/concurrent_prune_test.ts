/** Pruning beside other processes: `--retention` of servers, and the gaps that `ollie sub` reports. */
import { openBus } from "../../../../mod.ts";
import { listNames, make, nameAt } from "../../../backends/directory/bus_files.ts";
import { until, within } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running, startListening } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import assert from "node:assert/strict";

const names = Array.from({ length: 10 }, (_, i) => nameAt(i));

Deno.test("ollie hub applies the first matching rule when --retention is repeated", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const events = ["alerts.a", "alerts.a", "x,y", "z", "z", "n", "n"].map((topic, i) => nameAt(i, topic));
  make(path, events);
  const rules = ["topic=alerts.>", "topic=x\\,y,keep=2,topic=z", "keep=1"].flatMap((rule) => ["--retention", rule]);
  await using _ = (await startListening("hub", ["-l", "0", ...rules, path])).running;
  await until("the removal of the old events", () => listNames(path).length === 5);
  assert.deepEqual(listNames(path), [0, 1, 3, 4, 6].map((at) => events[at]));
});

Deno.test("ollie sub with a cursor reports a gap once, continues, and exits with status 1", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const sub = async (...args: string[]) => {
    const { code, stdout, stderr } = await ollie(["sub", "--cursor", `${path}/cursor`, ...args, `${path}/bus`]);
    return [code, stdout, stderr.replaceAll(`${path}/`, "")];
  };
  make(`${path}/bus`, names, "x");
  await ollie(["prune", "--keep", "9", `${path}/bus`]);
  // Events that were removed before the cursor began are no gap.
  assert.deepEqual(await sub("-c", "2"), [0, "x\nx\n", ""]);
  await ollie(["prune", "--keep", "7", `${path}/bus`]);
  assert.deepEqual(await sub("-c", "1"), [0, "x", ""], "it had read the removed events");
  await ollie(["prune", "--keep", "3", `${path}/bus`]);
  const gap = `ollie sub: bus: events up to "${names[6]}" were removed before they were read\n`;
  assert.deepEqual(await sub("-c", "1"), [1, "x", gap]);
  assert.deepEqual(await sub("-c", "1"), [0, "x", ""], "the gap is reported once");
  // A gap is also reported only once if the process is killed before it receives another event.
  assert.deepEqual(await sub("-c", "1"), [0, "x", ""]);
  make(`${path}/bus`, [nameAt(20), nameAt(21)], "x");
  await ollie(["prune", "--keep", "1", `${path}/bus`]);
  Deno.removeSync(`${path}/bus/events/${nameAt(21)}`);
  const last = `ollie sub: bus: events up to "${nameAt(21)}" were removed before they were read\n`;
  const position = () => Deno.readTextFileSync(`${path}/cursor`).match(/"position":"[^"]*"/g)?.at(-1);
  const before = position();
  {
    await using waiting = new Running([...OLLIE, "sub", "--cursor", `${path}/cursor`, `${path}/bus`]);
    assert.equal(`${await waiting.stderr.next()}\n`.replaceAll(`${path}/`, ""), last);
    await until("the position after the gap", () => position() !== before);
  }
  assert.deepEqual(await sub("-W", "300ms"), [124, "", ""]);
});

for (const [subcommand, args] of [["hub", ["-l", "0"]], ["serve9p", ["-l", "tcp:0"]]] as const) {
  Deno.test(`ollie ${subcommand} --retention removes old events at its start without a message`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    make(path, names);
    const { running } = await startListening(subcommand, [
      ...args,
      "--retention",
      "keep=3,keep-latest,max-bytes=1G",
      path,
    ]);
    await using _ = running;
    await until("the removal of the old events", () => listNames(path).length === 3);
    assert.deepEqual(listNames(path), names.slice(-3));
    running.signal("SIGTERM");
    assert.equal((await within(running.status, "the end")).code, 0);
    assert.deepEqual(await running.stderr.rest(), []);
  });
}

Deno.test("prune keeps the jobs of a group that is created between two of its transactions", async () => {
  const count = 5000;
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = await openBus(`sqlite:${path}`);
  await Promise.all(Array.from({ length: count }, () => bus.publish("job")));
  const program = `import { SqliteBus } from "${import.meta.resolve("../../../../lib/backends/mod.ts")}";
    await using bus = new SqliteBus(Deno.args[0]);
    await using jobs = bus.work("late", "job");
    await jobs.ready;`;
  let leftAtCreation: number | undefined;
  const { unfinished } = await bus.prune({
    keep: 0,
    onProgress: ({ phase, done }) => {
      if (phase !== "removing" || leftAtCreation !== undefined) return;
      assert(new Deno.Command(Deno.execPath(), { args: ["eval", program, path] }).outputSync().success);
      leftAtCreation = count - done;
    },
  });
  assert(unfinished > 0);
  assert.equal(unfinished, leftAtCreation);
});
