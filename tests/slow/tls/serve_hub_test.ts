/** `serveHub` with a certificate. */
import assert from "node:assert/strict";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { certificate } from "../../support/certificate.ts";

Deno.test("a closed hub refuses a new certificate, and does not listen again", async () => {
  using directory = temporaryDirectory();
  const [cert, key] = (await certificate(directory.path, "hub")).map((path) => Deno.readTextFileSync(path));
  await using bus = new MemoryBus();
  const hub = await serveHub(bus, { port: 0, tls: { cert, key } });
  await hub.close();
  assert.throws(() => hub.changeCertificate({ cert, key }), {
    name: "BusError",
    message: "cannot use the new certificate: the server is closed",
  });
  const port = Number(new URL(hub.url).port);
  await assert.rejects(Deno.connect({ port }), Deno.errors.ConnectionRefused);
});
