/** `ollie hub --check`, with which containers and supervisors check a hub. */
import assert from "node:assert/strict";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { check } from "./hub_check.ts";

Deno.test("ollie hub --check reports by its status whether a hub answers", async () => {
  const hub = await HubProcess.start("--listen", "127.0.0.1:0");
  {
    await using _ = hub;
    assert.deepEqual(await check(`${hub.port}`), [0, ""]);
    // Containers often have such a variable, and no proxy knows their loopback address.
    assert.deepEqual(await check(`${hub.port}`, { http_proxy: "http://127.0.0.1:9" }), [0, ""]);
  }
  assert.deepEqual(await check(`${hub.port}`), [1, `ollie hub: no hub answers at 127.0.0.1:${hub.port}\n`]);
});

Deno.test("ollie hub --check finds a hub on IPv6", async () => {
  await using hub = await HubProcess.start("--listen", "[::1]:0");
  assert.deepEqual(await check(`[::1]:${hub.port}`), [0, ""]);
});

Deno.test("ollie hub --check fails if the answer is a page, or endless", async () => {
  const endless = new ReadableStream({ pull: (controller) => controller.enqueue(new Uint8Array(65_536)) });
  const answers = [new Response("<p>ok</p>"), new Response(endless), new Response("ok\n", { status: 503 })];
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    () => answers.shift() ?? new Response(null, { status: 404 }),
  );
  const { port } = server.addr;
  while (answers.length > 0) {
    assert.deepEqual(await check(`${port}`), [1, `ollie hub: no hub answers at 127.0.0.1:${port}\n`]);
  }
});

Deno.test("ollie hub --check gives up on a server that sends without end", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const checked = check(`${listener.addr.port}`);
  using connection = await listener.accept();
  const sending = (async () => {
    for (;;) await connection.write(new Uint8Array(65_536));
  })();
  await assert.rejects(sending);
  assert.deepEqual((await checked)[0], 1);
});
