/** The reason that a client gives if it could not connect, and its platform does not report the HTTP status. */
import assert from "node:assert/strict";
import { parseHubAddress } from "../../../lib/backends/hub/address.ts";
import { explainConnectFailure } from "../../../lib/backends/hub/connect_error.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("the reason of a failed connection depends on whether the hub accepts the token", async () => {
  using directory = temporaryDirectory();
  const tokens = `${directory.path}/tokens`;
  Deno.writeTextFileSync(tokens, "secret-of-a-sensor sensor pub=sensor.*\n", { mode: 0o600 });
  await using hub = await HubProcess.start("--tokens", tokens);
  const reasonFor = (token?: string) =>
    explainConnectFailure(parseHubAddress(`ws:${hub.url.slice(5)}`, token), "it has failed", undefined);
  assert.equal(
    await reasonFor("secret-of-a-sensor"),
    "the server there answers, but not to a WebSocket: it has too many connections, a proxy in front of it passes on " +
      "no WebSockets, or it is not a hub",
  );
  assert.equal(await reasonFor("another"), "the hub does not accept the token (401)");
  assert.equal(
    await reasonFor(),
    "the hub requires a token, and none was given (401); in the address, write :TOKEN@ before the host",
  );
});
