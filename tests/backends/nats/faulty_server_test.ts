/** A server that does not keep to the protocol. */
import assert from "node:assert/strict";
import { parseNatsAddress } from "../../../lib/backends/nats/address.ts";
import { ServerConnection } from "../../../lib/backends/nats/server_connection.ts";
import { captureConsole } from "../../support/console.ts";
import { within } from "../../support/deadline.ts";

Deno.test("a subscriber reconnects at once when it cannot parse the server's bytes", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const info = { server_id: "x", version: "2.10.0", proto: 1, headers: true, max_payload: 1_000_000 };
  let connections = 0;
  const serve = async (client: Deno.Conn, isFirst: boolean) => {
    using _client = client;
    const send = (text: string) => client.write(new TextEncoder().encode(text));
    await send(`INFO ${JSON.stringify(info)}\r\n`);
    const buffer = new Uint8Array(65_536);
    for (let count; (count = await client.read(buffer)) !== null;) {
      const text = new TextDecoder().decode(buffer.subarray(0, count));
      for (const _ of text.matchAll(/^PING/gm)) await send("PONG\r\n");
      const [, number] = /^SUB ollie\.n (\d+)/m.exec(text) ?? [];
      if (number !== undefined) await send(isFirst ? "what?\r\n" : `MSG ollie.n ${number} 1\r\n1\r\n`);
    }
  };
  const serving = (async () => {
    for await (const client of listener) serve(client, ++connections === 1).catch(() => {});
  })();
  {
    // nats.js prints the error of its parser.
    using _log = captureConsole("log");
    await using stack = new AsyncDisposableStack();
    const connection = await ServerConnection.open(parseNatsAddress(`nats://127.0.0.1:${listener.addr.port}/ollie`));
    stack.defer(() => connection.close());
    const texts = Array.fromAsync(connection.nats.subscribe("ollie.n", { max: 1 }), (message) => message.string());
    // If the subscriber only noticed that answers are missing, it would reconnect after 20 s.
    assert.deepEqual(await within(texts, "an event", 15_000), ["1"]);
    assert.equal(connections, 2);
  }
  listener.close();
  await serving;
});
