/** The client in go/main.go, which reads events by a Go library for 9P. */
import assert from "node:assert/strict";
import { NinepClient } from "../../../lib/ninep/client/client.ts";
import { NinepBus } from "../../../lib/ninep/mod.ts";
import { until, within } from "../../support/deadline.ts";
import { Running, startServer } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a Go program reads events that match its filter, over a unix socket and over TCP, by reads and by lines", async () => {
  using directory = temporaryDirectory();
  const program = `${directory.path}/follow`;
  const source = new URL("go", import.meta.url).pathname;
  const build = new Deno.Command("go", { args: ["build", "-o", program, "."], cwd: source, stderr: "piped" });
  const { success, stderr } = await within(build.output(), "the end of go build", 300_000);
  assert(success, new TextDecoder().decode(stderr));

  const ways = [[`unix:${directory.path}/s`], ["tcp:127.0.0.1:0"], [`unix:${directory.path}/s`, "lines"]] as const;
  for (const [listen, ...words] of ways) {
    const { running, address } = await startServer("--listen", listen);
    await using _ = running;
    await using follow = new Running([program, address, "color session.>", "3", ...words]);
    await using client = await NinepClient.connect(address);
    await until("the subscription", async () => {
      await using stats = await client.open("stats", "read");
      return new TextDecoder().decode(await stats.read()).includes("subscriptions 1\n");
    });
    await using bus = new NinepBus(address);
    for (const topic of ["color", "number", "session.a", "color"]) await bus.publish(topic, `about ${topic}`);
    assert.deepEqual(await follow.stdout.take(3), [
      "color about color",
      "session.a about session.a",
      "color about color",
    ]);
    assert.equal((await follow.status).code, 0);
  }
});
