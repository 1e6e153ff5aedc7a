/** A hub over Iroh whose peers are killed. */
import assert from "node:assert/strict";
import { startIrohHub } from "../../../servers/iroh/iroh_hub.ts";
import { Running, succeed } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("a subscriber resumes when the hub was killed and started again with the same key", async () => {
  using directory = temporaryDirectory();
  const [bus, key] = [`${directory.path}/bus`, `${directory.path}/key`];
  const args = ["--iroh-key", key, bus];
  const port = await freePort();
  const first = await startIrohHub(args, port);
  assert.equal((Deno.statSync(key).mode ?? 0) & 0o777, 0o600);
  await using sub = await Running.sub("-m", "-f", "text", first.address);
  await succeed("pub", "-d", "1", first.address, "n");
  assert.equal(await sub.stdout.next(), "n 1");

  await first[Symbol.asyncDispose]();
  await succeed("pub", "-d", "2", bus, "n");
  await using second = await startIrohHub(args, port);
  assert.equal(second.address, first.address);
  await succeed("pub", "-d", "3", second.address, "n");
  assert.deepEqual(await sub.stdout.take(2), ["n 2", "n 3"]);
});

Deno.test("the hub notices that a client was killed", async () => {
  await using hub = await startIrohHub(["--verbose", "mem:"]);
  const sub = await Running.sub("-m", hub.address);
  assert.equal(await hub.running.stderr.next(), "ollie hub: connection 1 has come");
  await sub[Symbol.asyncDispose]();
  // The reason comes first if the ping has noticed it before the transport.
  let line = await hub.running.stderr.next();
  if (line?.endsWith("the client did not answer a ping")) line = await hub.running.stderr.next();
  assert.equal(line, "ollie hub: connection 1 has gone");
});
