/** A hub with as many leases of HTTP clients as it follows. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { OriginPolicy } from "../../../../lib/servers/auth/origin_policy.ts";
import { createDenoPeer } from "../../../../lib/servers/http/transports/deno.ts";
import { Tokens } from "../../../../lib/servers/hub/mod.ts";
import { HubServer } from "../../../../lib/servers/hub/routes/server.ts";

Deno.test("a hub with tokens refuses a lease beyond its limit, until one ends", async () => {
  await using bus = new MemoryBus();
  await using resources = new AsyncDisposableStack();
  const policy = new OriginPolicy({ loopback: false, addressesOnly: false, allowed: [] });
  const server = new HubServer(bus, policy, { tokens: await Tokens.parse("s3cret alice all\n"), maxLeases: 2 });
  resources.defer(() => server.close());
  await server.hub.ready;
  const post = (path: string) => {
    const headers = { authorization: "Bearer s3cret" };
    const request = new Request(`http://localhost/work/${path}`, { method: "POST", headers });
    return server.handle(request, createDenoPeer(request, undefined));
  };
  const take = (group: string) => post(`${group}?filter=${group}&lease=1h`);
  let lease = "";
  for (const group of ["a", "b"]) {
    await using _jobs = bus.work(group, group);
    await bus.publish(group, "");
    const { status, headers } = await take(group);
    assert.equal(status, 200);
    lease = `${group}/${headers.get("ollie-job")}`;
  }
  await bus.publish("a", "one more");
  const refused = await take("a");
  assert.deepEqual([refused.status, refused.headers.get("retry-after")], [503, "5"]);
  assert.equal((await post(`${lease}/done`)).status, 204);
  assert.equal(await (await take("a")).text(), "one more");
});
