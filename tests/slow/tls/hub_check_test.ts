/** The health check of a hub with TLS. */
import assert from "node:assert/strict";
import { check } from "../cli/commands/hub_check.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { certificate } from "../../support/certificate.ts";

Deno.test("ollie hub --check finds a hub with TLS by its certificate", async () => {
  using directory = temporaryDirectory();
  const [cert, key] = await certificate(directory.path, "hub");
  await using hub = await HubProcess.start("--cert", cert, "--key", key);
  assert.deepEqual(await check(`${hub.port}`, {}, "--cert", cert), [0, ""]);
});
