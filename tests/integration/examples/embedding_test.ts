/** The programs of examples/embedding run from the npm package. */
import assert from "node:assert/strict";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { Running } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { copyExample, installExample, succeed } from "../packages/npm_project.ts";
import { bun, node } from "../runtimes.ts";

const RUNTIMES = { Node: [node], Bun: [bun], Deno: [Deno.execPath(), "run", "--allow-read"] };

Deno.test("the programs of the example of embedding run", async (t) => {
  using directory = temporaryDirectory();
  const project = await installExample("embedding", directory.path);
  const start = (runtime: keyof typeof RUNTIMES, file: string) =>
    new Running(["env", "-C", project, ...RUNTIMES[runtime], file]);

  for (const [runtime, file] of [["Node", "express.mjs"], ["Bun", "bun.mjs"]] as const) {
    await t.step(`${file} serves a Spoke, refuses another site, and reports a slow client`, async () => {
      const port = await freePort();
      copyExample("embedding", project, { 3000: port });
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

  for (const file of ["express_chat.mjs", "hono_chat.mjs"]) {
    await t.step(`${file} keeps rooms and direct messages private`, async () => {
      const port = await freePort();
      copyExample("embedding", project, { 3000: port });
      await using server = start("Node", file);
      assert.equal(await server.stdout.next() ?? await server.stderr.rest(), "listening");
      // The option `headers` is missing in the types of the DOM.
      const connect = (headers: Record<string, string>) =>
        new Spoke(new WebSocket(`ws://127.0.0.1:${port}/bus`, Object({ headers })));
      await using ann = connect({ cookie: "theme=dark; session=ann" });
      await using bob = connect({ cookie: "session=bob" });
      await using eve = connect({ cookie: "session=eve" });
      for (const topic of ["chat:garden", "direct:bob"]) {
        await using events = bob.subscribe(topic);
        await events.ready;
        await ann.publish(topic, "hello");
        const { value } = await events.next();
        assert.deepEqual([value?.detail, value?.headers["published-by"]], ["hello", "ann"]);
        await assert.rejects(eve.subscribe(topic).ready, { code: "forbidden" });
      }
      await assert.rejects(eve.publish("chat:garden", "hello"), { code: "forbidden" });
      for (const cookie of ["", "session=guess"]) {
        await assert.rejects(connect({ cookie }).publish("direct:bob", "hello"), { code: "forbidden" });
      }
      await assert.rejects(connect({ cookie: "session=ann", origin: "https://example.com" }).ready, /40[13]/);
    });
  }

  await t.step("npm start runs the pool", async () => {
    assert.equal(await succeed(project, "NODE_NO_WARNINGS=1 npm start --silent"), "4 9 16 25\n");
  });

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
