/** Runs the example of a claim in ARCHITECTURE.md, and compares the rows of its jobs with the table there. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";

/** Returns the states of the four jobs after each step that the document shows. */
function readDocumentedSteps(): string[] {
  const text = Deno.readTextFileSync(new URL("../../../../ARCHITECTURE.md", import.meta.url));
  const section = text.split("\n## ").find((section) => section.startsWith("The way of one claim")) ?? "";
  const rows = section.split("\n").filter((line) => line.startsWith("|")).slice(2);
  return rows.map((row) => row.split("|").slice(2).join(" ").match(/\w+/g)?.join(" ") ?? "");
}

Deno.test("the jobs of the example in ARCHITECTURE.md pass through the states of its table", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", "export:*", { limitPerId: 1 }));
  for (const id of ["ann", "ann", "bob"]) await bus.publish(`export:${id}`, "");
  await bus.publish("export:ann", "", { priority: 5 });

  const steps = new Set<string>();
  const { run } = Sqlite.prototype;
  using _ = replaceMethod(Sqlite.prototype, "run", function (this: Sqlite, ...query: Parameters<typeof run>) {
    const changes = run.apply(this, query);
    const states = this.allArrays<[string]>("SELECT state FROM jobs ORDER BY number").flat();
    if (states.length === 4) steps.add(states.join(" "));
    return changes;
  });
  const [first, second, third] = [takeJob(jobs), takeJob(jobs), takeJob(jobs)];
  await second;
  await (await first).ack();
  await third;
  assert.deepEqual([...steps], readDocumentedSteps());
});
