import assert from "node:assert/strict";
import { describePortOwner } from "../../../../lib/cli/sandbox/port_owner.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { DEADLINE_MS } from "../../../support/deadline.ts";
import { ollie, startServer } from "../../../support/ollie.ts";

const command = (port: number) => `(ss -ltnp 'sport = :${port}' names the program)`;

Deno.test("describePortOwner recognizes the owner of a port by its answer", async () => {
  await using hub = await HubProcess.start();
  const { running, address } = await startServer("--listen", "tcp:127.0.0.1:0");
  await using _ = running;
  const ninepPort = Number(address.split(":").pop());
  assert.equal(
    await describePortOwner("127.0.0.1", hub.port, DEADLINE_MS),
    `perhaps by another ollie hub ${command(hub.port)}`,
  );
  assert.equal(
    await describePortOwner("127.0.0.1", ninepPort, DEADLINE_MS),
    `by a 9P server, perhaps another ollie serve9p ${command(ninepPort)}`,
  );
});

Deno.test("ollie hub and ollie serve9p report an address that a silent program holds", async () => {
  using silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = silent.addr;
  const refused = await Promise.all([
    ollie(["hub", "--listen", String(port)]),
    ollie(["serve9p", "--listen", `tcp:${port}`]),
  ]);
  const reason = `the address is in use, by another program ${command(port)}`;
  assert.deepEqual(refused.map(({ code, stdout, stderr }) => [code, stdout, stderr]), [
    [1, "", `ollie hub: cannot listen at 127.0.0.1:${port}: ${reason}\n`],
    [1, "", `ollie serve9p: cannot listen at tcp:127.0.0.1:${port}: ${reason}\n`],
  ]);
});
