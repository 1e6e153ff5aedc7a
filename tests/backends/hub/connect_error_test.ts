/** The reason that a client gives if it could not connect, and its platform does not report the HTTP status. */
import assert from "node:assert/strict";
import { parseHubAddress } from "../../../lib/backends/hub/address.ts";
import { explainConnectFailure } from "../../../lib/backends/hub/connect_error.ts";
import { Tokens } from "../../../lib/servers/hub/mod.ts";
import { LocalHub } from "../../servers/hub/local_hub.ts";
import { startTcpProxy } from "../../support/tcp_proxy.ts";

Deno.test("the reason of a failed connection depends on whether the hub accepts the token", async () => {
  const tokens = await Tokens.parse("secret-of-a-sensor sensor pub=sensor.*\n");
  await using hub = await LocalHub.start("mem:", { tokens });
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

Deno.test("the reason for a refused JSON Web Token is the hub's, in any wording", async () => {
  const explain = async (headers: Record<string, string>) => {
    const respond = () => new Response("it is too old\n", { status: 401, headers });
    await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, respond);
    return await explainConnectFailure(parseHubAddress(`ws://127.0.0.1:${server.addr.port}`, "a.b.c"), "failed", 401);
  };
  assert.equal(await explain({ "ollie-error-code": "forbidden" }), "it is too old (401)");
  assert.doesNotMatch(await explain({}), /too old/, "the page of a proxy is not a reason");
});

Deno.test("a long token is not the reason if the hub was down only at first", async () => {
  const token = "t".repeat(9000);
  await using hub = await LocalHub.start("mem:", { tokens: await Tokens.parse(`${token} ann all\n`) });
  let connectionCount = 0;
  using proxy = await startTcpProxy(hub.port, (client, server) => {
    if (++connectionCount === 1) client.destroy();
    else client.pipe(server).pipe(client);
  });
  const address = parseHubAddress(`ws://127.0.0.1:${proxy.port}`, token);
  assert.match(await explainConnectFailure(address, "it has failed", undefined), /^the server there answers/);
});
