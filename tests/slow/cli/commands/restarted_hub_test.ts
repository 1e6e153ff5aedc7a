/** `ollie pub -W` and `ollie request --key` outlast a restart of their hub. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { reply } from "../../../../mod.ts";
import { RestartedHub } from "../../../servers/hub/running_hub.ts";
import { OLLIE, ollie, Running, succeed } from "../../../support/ollie.ts";
import { take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("ollie pub -W waits for a hub that is down, and exits with 124 if it stays so", async () => {
  using directory = temporaryDirectory();
  await using hub = await RestartedHub.start(directory.path);
  await hub.kill();
  const waiting = [["-d", "one"], ["--lines"]]
    .map((args) => ollie(["pub", "-W", "100s", ...args, hub.url, "n"], { stdin: "two\n" }));
  const { code, stderr } = await ollie(["pub", "-W", "1s", "-d", "lost", hub.url, "n"]);
  assert(code === 124 && /cannot publish within 1 s: /.test(stderr), stderr);
  await hub.restart();
  assert.deepEqual((await Promise.all(waiting)).map(({ code }) => code), [0, 0]);
  assert.deepEqual((await succeed("events", directory.path)).split("\n").sort(), ["", "one", "two"]);
});

Deno.test("ollie request --key gets the answer that has come while the asker and the hub were down", async () => {
  using directory = temporaryDirectory();
  await using hub = await RestartedHub.start(directory.path);
  await using bus = await openRawBus(directory.path);
  await using questions = bus.subscribe("approval", { from: "start" });
  const args = ["request", "--key", "push-7", "-W", "1h", "-d", "git push", hub.url, "approval"];
  const first = new Running([...OLLIE, ...args]);
  const [question] = await take(questions, 1).finally(() => first[Symbol.asyncDispose]());
  await hub.kill();
  await reply(bus, question, "yes");
  await hub.restart();
  assert.equal(await succeed(...args), "yes");
  assert.equal(await succeed("events", "-e", "approval", directory.path), "git push\n");
});
