/** A hub with as many leases of HTTP clients as it follows. */
import assert from "node:assert/strict";
import { createHubHandler, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";

Deno.test("a hub with tokens refuses a further lease when it has 65,536, until one ends", async () => {
  await using bus = new MemoryBus();
  await using handler = await createHubHandler(bus, { tokens: await Tokens.parse("s3cret alice\n") });
  const post = (path: string) =>
    handler(
      new Request(`http://localhost/work/${path}`, { method: "POST", headers: { authorization: "Bearer s3cret" } }),
    );
  const take = (group: string) => post(`${group}?filter=${group}&lease=1h`);
  let lease = "";
  for (let number = 0; number < 256; number++) {
    const group = `g${number}`;
    await using _jobs = bus.work(group, group);
    for (let job = 0; job < 256; job++) await bus.publish(group, "");
    for (let job = 0; job < 256; job++) {
      const { status, headers } = await take(group);
      assert.equal(status, 200);
      lease = `${group}/${headers.get("ollie-job")}`;
    }
  }
  await bus.publish("g0", "one more");
  const refused = await take("g0");
  assert.deepEqual([refused.status, refused.headers.get("retry-after")], [503, "5"]);
  assert.equal((await post(`${lease}/done`)).status, 204);
  assert.equal(await (await take("g0")).text(), "one more");
});
