/** The order by id, as each interface asks for it. */
import assert from "node:assert/strict";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { ServedDirectory } from "../../../servers/hub/served_directory.ts";
import { ollie } from "../../../support/ollie.ts";

Deno.test("an urgent job waits only for its own id, with the command line, HTTP and a Spoke", async () => {
  await using served = await ServedDirectory.start();
  await served.bus.publish("inv.created:ann", "a");
  await served.bus.publish("inv.paid:ann", "b", { priority: 2 });
  await served.bus.publish("inv.created:bob", "c", { priority: 1 });

  // Without an order, or by topic, "b" would run first.
  const { stdout } = await ollie(["work", "-g", "cli", "--order", "id", "--drain", served.path, "--", "cat"]);
  assert.equal(stdout, "cab");

  await using spoke = new Spoke(served.url.replace("http", "ws"));
  const texts: string[] = [];
  await spoke.work("spoke", "inv.>", (job) => texts.push(job.text()), { order: "id" }).drain();
  assert.deepEqual(texts, ["c", "a", "b"]);

  for (const payload of ["c", "a"]) {
    const response = await fetch(`${served.url}/work/http?order=id&wait=30`, { method: "POST" });
    assert.equal(await response.text(), payload);
  }
});
