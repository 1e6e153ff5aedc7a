/** The errors of a listener on a system where Deno cannot share a port. */
import assert from "node:assert/strict";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { openBus } from "../../../mod.ts";
import { certificate, getOverTls } from "../../support/certificate.ts";
import { needsMacos } from "../../support/linux.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test(needsMacos("a hub refuses reusePort, and names the system that has it"), async () => {
  await using bus = await openBus("mem:");
  await assert.rejects(serveHub(bus, { port: 0, reusePort: true }), /only on Linux; leave out --reuse-port/);
});

Deno.test(needsMacos("a hub keeps its certificate, and asks for a restart"), async () => {
  using directory = temporaryDirectory();
  const [cert, key] = (await certificate(directory.path, "hub")).map((path) => Deno.readTextFileSync(path));
  await using bus = await openBus("mem:");
  await using hub = await serveHub(bus, { port: 0, tls: { cert, key } });
  assert.throws(() => hub.changeCertificate({ cert, key }), /only on Linux; restart the server$/);
  assert.match(await getOverTls(Number(new URL(hub.url).port), cert), /ok/);
});
