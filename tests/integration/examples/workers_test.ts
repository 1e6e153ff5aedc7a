/** examples/workers, and the Python worker of the README. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { openBus } from "../../../mod.ts";
import { ollie, shell } from "../../support/ollie.ts";
import { parseExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const EXAMPLE = "examples/workers";
const [PUBLISH, PYTHON, GO] = parseExamples(`${EXAMPLE}/README.md`).map(({ code }) => code.replaceAll("~/", "./"));

for (const [group, script] of [["python", PYTHON], ["go", GO]]) {
  Deno.test(`the worker in ${group} answers its jobs out of order, and only the bad one dies`, async () => {
    using home = temporaryDirectory();
    cpSync(EXAMPLE, home.path, { recursive: true });
    await using bus = await openBus(`${home.path}/bus`);
    // The README's jobs overtake this one. Its zeros exceed asyncio's default length of a line.
    await bus.publish("nap", new TextEncoder().encode(`3.${"0".repeat(100_000)}`));
    const { code, stderr } = await shell(PUBLISH + script, { cwd: home.path });
    assert.equal(code, 1, stderr);
    const done = (await bus.jobs.jobs(group, ["done"])).toSorted((a, b) => `${a.since}`.localeCompare(`${b.since}`));
    const results = await Promise.all(done.map(async ({ id }) => (await bus.jobs.job(group, id))?.result));
    assert.match(`${results.pop()}`, /^slept for 3(\.0)? s$/);
    assert.deepEqual(results.sort(), ["0.1", "0.2", "0.3"].map((seconds) => `slept for ${seconds} s`));
    assert.equal((await bus.jobs.jobs(group, ["dead"])).length, 1);
  });
}

Deno.test("the Python worker of the README keeps its result", async () => {
  using home = temporaryDirectory();
  await using bus = await openBus(home.path);
  const { id } = await bus.publish("color", "red");
  const [{ code }] = parseExamples("README.md").filter(({ language }) => language === "python");
  await ollie(["work", "-g", "shout", "--persistent", "--drain", home.path, "--", "python3", "-c", code]);
  assert.equal((await bus.jobs.job("shout", id))?.result, "RED");
});
