/** In each output with lines, a payload cannot pass for a further event. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { ollie, shell, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startServers } from "../../support/all_servers.ts";

const PAYLOADS = [
  "error\nagent.1.state done",
  "error\ragent.1.state done",
  "a\\n\tb é\n",
  "error\0agent.1.state done",
];
const LINES = "log error\\nagent.1.state done\nlog error\\ragent.1.state done\nlog a\\n\tb é\n" +
  "log error\0agent.1.state done\n";

Deno.test("each output has one record for each event when payloads have line breaks", async (test) => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  for (const payload of PAYLOADS) await bus.publish("log", payload);
  await using servers = await startServers(path);
  const read = (file: string) => `echo 'replay=all until=now' | ollie 9p -a ${servers.ninep} rdwrs ${file}`;

  await test.step("a shell loop reads the file event", async () => {
    assert.equal((await shell(read("event"))).stdout, LINES);
    const { stdout } = await shell(`${read("event")} | while read -r topic payload; do echo "$topic"; done`);
    assert.equal(stdout, "log\n".repeat(PAYLOADS.length));
  });
  await test.step("event.json and Ollie's client of 9P are exact", async () => {
    const lines = (await shell(read("event.json"))).stdout.trim().split("\n");
    assert.deepEqual(lines.map((line) => JSON.parse(line).payload), PAYLOADS);
    assert.equal(await succeed("events", "-f", "raw", servers.ninep), PAYLOADS.join(""));
  });
  for (const format of ["text", "{topic} {payload}"]) {
    await test.step(`--format ${format}`, async () => {
      assert.equal(await succeed("events", "-f", format, path), LINES);
      assert.deepEqual((await succeed("events", "-0", "-f", format, path)).split("\0"), [
        "log error\nagent.1.state done",
        "log error\ragent.1.state done",
        "log a\\n\tb é",
        "log error\\0agent.1.state done",
        "",
      ]);
    });
  }
  await test.step("the raw stream of ntfy", async () => {
    const text = await (await fetch(`${servers.ntfy}/log/raw?poll=1`)).text();
    assert.equal(text.split(/[\r\n]/).length, PAYLOADS.length + 1);
  });
});

Deno.test("a message on standard error indents its further lines when it quotes a line break", async () => {
  using directory = temporaryDirectory();
  const { stderr } = await ollie(["events", `${directory.path}/a\nollie events: done`]);
  assert.equal(stderr.match(/^ollie events: /gm)?.length, 1, stderr);
});
