/** createHubHandler, with which a program mounts a hub in a server of its own. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { Hono } from "hono";
import { mount } from "hono/mount";
import { createHubHandler, Tokens } from "../../../lib/servers/hub/mod.ts";
import { MemoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { Running } from "../../support/ollie.ts";
import { takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { RawWebSocket } from "./raw_websocket.ts";

function listen(handler: Deno.ServeHandler<Deno.NetAddr>) {
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, handler);
  const { port } = server.addr;
  return { port, url: `http://127.0.0.1:${port}`, [Symbol.asyncDispose]: () => server.shutdown() };
}

async function ask(url: string, init?: RequestInit): Promise<[status: number, body: string]> {
  const response = await fetch(url, init);
  return [response.status, await response.text()];
}

Deno.test("a program serves a hub under a prefix with permission for its bus and its port alone", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  Deno.mkdirSync(bus);
  Deno.writeTextFileSync(
    `${directory.path}/main.ts`,
    `import { openBus } from "${import.meta.resolve("../../../mod.ts")}";
    import { createHubHandler } from "${import.meta.resolve("../../../lib/servers/hub/mod.ts")}";
    const hub = await createHubHandler(await openBus("${bus}"), { prefix: "/bus", anonymous: true });
    Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: ({ port }) => console.log(String(port)) }, (request, info) =>
      new URL(request.url).pathname.startsWith("/bus") ? hub(request, info) : new Response("my app"));`,
  );
  const permissions = ["--no-prompt", `--allow-read=${bus}`, `--allow-write=${bus}`, "--allow-net=127.0.0.1:0"];
  const config = `--config=${fileURLToPath(import.meta.resolve("../../../deno.json"))}`;
  await using program = new Running([Deno.execPath(), "run", config, ...permissions, `${directory.path}/main.ts`]);
  const host = `127.0.0.1:${await program.stdout.next() ?? assert.fail(String(await program.stderr.rest()))}`;

  await using remote = await openRawBus(`ws://${host}/bus/`);
  await using colors = remote.subscribe("color");
  await colors.ready;
  assert.equal((await ask(`http://${host}/bus/pub/color`, { method: "HEAD" }))[0], 200);
  assert.equal((await ask(`http://${host}/bus/pub/color`, { method: "POST", body: "red" }))[0], 200);
  assert.deepEqual(await takeTexts(colors, 1), ["red"]);
  assert.deepEqual(await ask(`http://${host}/bus/last/color`), [200, "red"]);
  assert.deepEqual(await remote.groups?.list(), []);
  await using withoutSlash = await openRawBus(`ws://${host}/bus`);
  assert.deepEqual(await withoutSlash.groups?.list(), []);
  assert.deepEqual(await ask(`http://${host}/pub/color`), [200, "my app"]);
  assert.equal((await ask(`http://${host}/busy/healthz`))[0], 404);
});

Deno.test("a hub in a Hono app checks tokens and origins, also of WebSockets", async () => {
  await using bus = new MemoryBus();
  const hub = await createHubHandler(bus, { prefix: "/bus/", tokens: await Tokens.parse("s3cret ann all") });
  await using server = listen(new Hono().all("/bus/*", (context) => hub(context.req.raw)).fetch);
  await using _ = hub;
  const authorization = "Bearer s3cret";
  const connect = (headers: Record<string, string>) => RawWebSocket.connect(server.port, { path: "/bus/", headers });

  await assert.rejects(connect({}), /401 .*requires a token/);
  await assert.rejects(connect({ authorization, origin: "https://evil.example" }), /403 .*evil\.example/);
  assert.equal((await ask(`${server.url}/bus/metrics`))[0], 401);
  using client = await connect({ authorization });
  await client.subscribe("color");
  await ask(`${server.url}/bus/pub/color`, { method: "POST", body: "red", headers: { authorization } });
  assert.equal((await client.hear()).payload, "red");
});

Deno.test("a hub reports that it cannot open a WebSocket for the copy of a request", async () => {
  await using bus = new MemoryBus();
  await using hub = await createHubHandler(bus, { anonymous: true });
  await using server = listen(new Hono().all("/bus/*", mount(hub)).fetch);
  await assert.rejects(RawWebSocket.connect(server.port, { path: "/bus/" }), /500 .*replaceRequest: false/);
});

Deno.test("a hub's handler needs tokens or anonymous", async () => {
  await using bus = new MemoryBus();
  for (const options of [undefined, { anonymous: false }]) {
    // @ts-expect-error -- the types refuse it, too
    await assert.rejects(createHubHandler(bus, options), {
      code: "invalid",
      message: /pass tokens, or anonymous: true$/,
    });
  }
});

Deno.test("an anonymous hub serves other machines and proxies, but only under the host names that it knows", async () => {
  await using bus = new MemoryBus();
  await using hub = await createHubHandler(bus, { anonymous: true, allowedOrigins: ["https://shop.example"] });
  const remoteAddr = { transport: "tcp", hostname: "192.0.2.7", port: 50_000 } as const;
  const headers = { "x-forwarded-for": "192.0.2.8" };
  for (const [host, status] of [["localhost", 200], ["shop.example", 200], ["rebound.example", 403]]) {
    assert.equal((await hub(new Request(`http://${host}/healthz`, { headers }), { remoteAddr })).status, status);
  }
});

Deno.test("the dashboard names its files correctly with and without the last slash", async () => {
  await using bus = new MemoryBus();
  await using hub = await createHubHandler(bus, { prefix: "/api/bus", anonymous: true, dashboard: true });
  for (const url of ["http://localhost/api/bus", "http://localhost/api/bus/"]) {
    const page = await hub(new Request(url));
    assert.equal(page.status, 200);
    const links = (await page.text()).matchAll(/(?:href|src)="(.*?)"/g);
    assert.deepEqual(
      Array.from(links, ([, link]) => new URL(link, url).pathname),
      ["/api/bus/page/icon.svg", "/api/bus/page/page.css", "/api/bus/page/page.js"],
    );
  }
});
