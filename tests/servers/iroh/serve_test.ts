/** The secrets that protect a hub over Iroh: the one in its address, and its key file. */
import assert from "node:assert/strict";
import { MemoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { serveIroh } from "../../../lib/servers/iroh/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a hub refuses a client that knows its public key and not the secret of its address", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  await using iroh = await serveIroh(hub, { hostname: "127.0.0.1" });
  // The client's clean-up must not overtake its reading of the reason. One attempt would rarely show that.
  for (let attempt = 0; attempt < 100; attempt++) {
    await assert.rejects(async () => {
      await using client = await openRawBus(iroh.address.replace(/\/\/\w+/, `//${"0".repeat(32)}`));
      await client.publish("color", "red");
    }, /the secret in the address is wrong/);
  }
});

Deno.test("only the owner of a key file may read it", async () => {
  using directory = temporaryDirectory();
  const options = { hostname: "127.0.0.1", keyFile: `${directory.path}/key` };
  const serveOnce = async () => await (await serveIroh({ accept() {} }, options)).close();
  await serveOnce();
  assert.equal((Deno.statSync(options.keyFile).mode ?? 0) & 0o777, 0o600);
  for (const mode of [0o640, 0o604]) {
    Deno.chmodSync(options.keyFile, mode);
    await assert.rejects(serveOnce, /other users may read it/);
  }
});

Deno.test("a key file that an editor has saved again keeps its key", async () => {
  using directory = temporaryDirectory();
  const options = { hostname: "127.0.0.1", keyFile: `${directory.path}/key` };
  const readSecret = async () => {
    await using iroh = await serveIroh({ accept() {} }, options);
    return new URL(iroh.address).username;
  };
  const secret = await readSecret();
  assert(secret);
  Deno.writeTextFileSync(options.keyFile, `\ufeff${Deno.readTextFileSync(options.keyFile).trim()} \r\n\r\n`);
  assert.equal(await readSecret(), secret);
});
