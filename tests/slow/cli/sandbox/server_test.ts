/** A server reports its bus when it starts, or exits if it cannot reach the bus. */
import assert from "node:assert/strict";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { OLLIE, ollie, Running } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const SERVERS = ["hub", "serve9p"];

async function firstLine(subcommand: string, ...bus: string[]): Promise<string | undefined> {
  await using server = new Running([...OLLIE, subcommand, "--listen", "0", ...bus]);
  return await server.stderr.next();
}

Deno.test("the first line of each server reports that mem: keeps no events", async () => {
  await Promise.all(SERVERS.map(async (name) => {
    assert.match(await firstLine(name) ?? "", /^ollie \w+: serving mem:, which keeps no events to replay, .*directory/);
  }));
});

Deno.test("the first line of a server names its bus without the login, and whether that keeps events", async () => {
  using directory = temporaryDirectory();
  const [bus, tokens] = [`${directory.path}/bus`, `${directory.path}/tokens`];
  Deno.writeTextFileSync(tokens, "s3cret ann all\nlimited some sub=color\n");
  await using stored = await HubProcess.start("--tokens", tokens, bus);
  await using memory = await HubProcess.start("--tokens", tokens);
  const at = ({ port }: HubProcess, login = "") => `ws://${login}127.0.0.1:${port}`;
  const buses = [bus, at(stored, ":s3cret@"), at(memory, ":s3cret@"), at(stored, ":limited@")];
  assert.deepEqual(await Promise.all(buses.map((bus) => firstLine("serve9p", bus))), [
    `ollie serve9p: serving ${bus}`,
    `ollie serve9p: serving ${at(stored)}`,
    `ollie serve9p: serving ${at(memory)}, which keeps no events to replay`,
    `ollie serve9p: serving ${at(stored)}`,
  ]);
});

Deno.test("each server exits with 1 and names a remedy if its port is in use", async () => {
  using other = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const address = `127.0.0.1:${other.addr.port}`;
  const refused = await Promise.all(SERVERS.map((name) => ollie([name, "--listen", address])));
  const reason = "address already in use; stop the program there or choose another port";
  assert.deepEqual(refused.map(({ code, stderr }) => [code, stderr]), [
    [1, `ollie hub: cannot listen at ${address}: ${reason}\n`],
    [1, `ollie serve9p: cannot listen at tcp:${address}: ${reason}\n`],
  ]);
});

Deno.test("each server exits with 1 if it cannot reach its bus", async () => {
  const bus = `tcp:127.0.0.1:${await freePort()}`;
  await Promise.all(SERVERS.map(async (name) => {
    const { code, stderr } = await ollie([name, "--listen", "0", bus]);
    assert.deepEqual([code, stderr], [1, `ollie ${name}: cannot connect to ${bus}: connection refused\n`]);
  }));
});
