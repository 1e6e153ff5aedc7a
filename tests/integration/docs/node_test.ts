/** The programs of docs/node.md run from the npm package in Node and Bun. */
import assert from "node:assert/strict";
import { openBus } from "../../../mod.ts";
import { Running } from "../../support/ollie.ts";
import { createProjectDirectory, parseExamples, writeNamedExamples } from "../../support/page.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { installLibrary, succeed } from "../packages/npm_project.ts";
import { RUNTIMES } from "../runtimes.ts";

const PAGE = "docs/node.md";

Deno.test(`the programs of ${PAGE} run`, async (t) => {
  using directory = temporaryDirectory();
  await installLibrary(directory.path);

  for (const [runtime, executable] of Object.entries(RUNTIMES)) {
    const home = createProjectDirectory(directory.path);
    const port = await freePort();
    writeNamedExamples(PAGE, home, { 3000: port });

    await t.step(`greet.ts prints its greeting in ${runtime}`, async () => {
      const [{ prints }] = parseExamples(PAGE);
      assert.equal(await succeed(home, `NODE_NO_WARNINGS=1 '${executable}' greet.ts`), prints);
    });

    await t.step(`server.ts serves that event beside its own route in ${runtime}`, async () => {
      await using server = new Running(["env", "-C", home, executable, "server.ts"]);
      assert.equal(await server.stdout.next() ?? await server.stderr.rest(), `open http://127.0.0.1:${port}/bus/`);
      assert.equal(await (await fetch(`http://127.0.0.1:${port}/`)).text(), "my app");
      await using bus = await openBus(`ws://127.0.0.1:${port}/bus/`);
      assert.equal((await bus.subscribe("signup", { from: "start" }).next()).value?.text(), "Ann");
    });
  }
});
