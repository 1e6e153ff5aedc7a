/** The script of docs/command-line.md that repeats a failed run, under the faults that its page cannot show. */
import assert from "node:assert/strict";
import { installOllie, shell } from "../../support/ollie.ts";
import { parseExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const { code: SCRIPT } = parseExamples("docs/command-line.md").find(({ code }) => code.includes("next.cursor")) ??
  assert.fail("the page copies no cursor");

/** Returns a function that runs commands in a home directory. */
function createShell(home: string) {
  installOllie(`${home}/bin`);
  return (script: string) =>
    shell(script, { cwd: home, env: { HOME: home, PATH: `${home}/bin:${Deno.env.get("PATH")}` } });
}

const publish = (order: number) => `ollie pub -d book ~/bus order.placed:${order}\n`;

Deno.test("the script gets the events of a failed run again", async () => {
  using directory = temporaryDirectory();
  const run = createShell(directory.path);
  assert.equal((await run(`${publish(1)}sort() { return 3; }\n${SCRIPT}`)).code, 3);
  await run(publish(2) + SCRIPT + SCRIPT);
  assert.equal((await run("cat report.txt")).stdout, "order.placed:1 book\norder.placed:2 book\n");
});

Deno.test("the script reports a gap once, and handles the events after it", async () => {
  using directory = temporaryDirectory();
  const run = createShell(directory.path);
  await run(`${publish(1)}${SCRIPT}${publish(2)}${publish(3)}ollie prune --keep 1 ~/bus`);
  assert.match((await run(SCRIPT)).stderr, /were removed before they were read/);
  assert.equal((await run(SCRIPT)).stderr, "");
  assert.equal((await run("cat report.txt")).stdout, "order.placed:1 book\norder.placed:3 book\n");
});
