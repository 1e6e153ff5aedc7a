/** The programs of docs/guides/embedding.md run in a project that has the package. */
import assert from "node:assert/strict";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { Running } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { installLibrary } from "../packages/npm_project.ts";
import { bun, node } from "../runtimes.ts";
import { writeNamedExamples } from "../../support/page.ts";

const RUNTIMES = { Node: [node], Bun: [bun], Deno: [Deno.execPath(), "run", "--allow-read"] };

Deno.test("the programs of the guide to embedding run", async (t) => {
  using directory = temporaryDirectory();
  const project = directory.path;
  await installLibrary(project, { packages: ["express@5.1.0", "ws@8.23.0"] });
  const start = (runtime: keyof typeof RUNTIMES, file: string) =>
    new Running(["env", "-C", project, ...RUNTIMES[runtime], file]);

  for (const [runtime, file] of [["Node", "express.mjs"], ["Bun", "bun.mjs"]] as const) {
    await t.step(`${file} serves a Spoke, refuses another site, and reports a slow client`, async () => {
      const port = await freePort();
      writeNamedExamples("docs/guides/embedding.md", project, { 3000: port });
      await using server = start(runtime, file);
      assert.equal(await server.stdout.next() ?? await server.stderr.rest(), "listening");
      await using spoke = new Spoke(`ws://127.0.0.1:${port}/`);
      await using colors = spoke.subscribe("color");
      await spoke.publish("color", "red");
      assert.equal((await colors.next()).value?.detail, "red");
      await assert.rejects(RawWebSocket.connect(port, { headers: { origin: "https://example.com" } }), /40[13]/);

      using sleeper = await RawWebSocket.connect(port, { headers: { origin: `http://127.0.0.1:${port}` } });
      await sleeper.subscribe("flood");
      let warning: string | undefined;
      server.stderr.take(2).then((lines) => warning = lines.sort().join("\n"));
      while (warning === undefined) await spoke.publish("flood", "x".repeat(100_000));
      assert.match(warning, /^closed client 2: \d+ bytes behind\nollie: closed connection 2\b/);
    });
  }

  const programs = [
    ["pool.mjs", "4 9 16 25", ["Node", "Bun", "Deno"]],
    ["pair.mjs", "HELLO", ["Bun", "Deno"]],
  ] as const;
  for (const [file, output, runtimes] of programs) {
    for (const runtime of runtimes) {
      await t.step(`${file} prints its answers in ${runtime}, and exits`, async () => {
        await using program = start(runtime, file);
        const [lines, errors] = await Promise.all([program.stdout.rest(), program.stderr.rest()]);
        assert.deepEqual([lines, (await program.status).code], [[output], 0], errors.join("\n"));
      });
    }
  }
});
