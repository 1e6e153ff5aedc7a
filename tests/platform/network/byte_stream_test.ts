/** The event loop reads its sockets between the turns of long work. This test needs the real clock. */
import assert from "node:assert/strict";
import { queueMacrotask } from "../../../lib/platform/async/event_loop.ts";
import { within } from "../../support/deadline.ts";

Deno.test("a connection is served while one turn follows another", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const [client, server] = await Promise.all([Deno.connect({ port: listener.addr.port }), listener.accept()]);
  using _client = client;
  using _server = server;
  let isAnswered = false;
  const echo = async () => {
    const byte = new Uint8Array(1);
    for (let i = 0; i < 10; i++) {
      const reading = server.read(byte);
      await client.write(byte);
      await reading;
    }
    isAnswered = true;
  };
  const echoing = within(echo(), "ten bytes");
  let turns = 0;
  while (!isAnswered) {
    for (const began = performance.now(); performance.now() - began < 4;);
    await new Promise<void>((resolve) => queueMacrotask(resolve));
    turns++;
  }
  await echoing;
  assert(turns < 200, `${turns} turns`);
});
