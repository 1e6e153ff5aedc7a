/** The modules of the npm package `@ollie/ollie` in a new project: their types, and a hub in Node and Bun. */
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:net";
import { posix } from "node:path";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { openBus } from "../../../mod.ts";
import { LIBRARY } from "../../../tools/release/npm_module.ts";
import { EventStream, parseStreamedEnvelope } from "../../servers/hub/event_stream.ts";
import { handshakeText, OPCODE, RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { until, within } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import { RUNTIMES } from "../runtimes.ts";
import { certificate, getOverTls } from "../../support/certificate.ts";
import { copyExample, installLibrary, run, succeed, TYPESCRIPT } from "./npm_project.ts";

const PACKAGES = [TYPESCRIPT, "@types/node@26.6.13", "express@5.3.0", "compression@1.8.2", "ws@8.23.4"];

const directory = temporaryDirectory();
addEventListener("unload", () => directory[Symbol.dispose]());
const project = directory.path;
await installLibrary(project, { types: true, packages: PACKAGES });
Deno.copyFileSync(new URL("hub_service.js", import.meta.url), `${project}/hub_service.js`);

const SPECIFIERS = Object.keys(LIBRARY.exports).map((name) => posix.join(LIBRARY.name, name));

const TYPED_PROGRAM = `
${SPECIFIERS.map((specifier, index) => `export * as module${index} from "${specifier}";`).join("\n")}
import type { Bus, Received } from "@ollie/ollie";
import { Spoke } from "@ollie/ollie/spoke";
import { bus } from "./bus.ts";
import type { Events } from "./shop.ts";
// @ts-expect-error -- an order has cents
await bus.publish("order.placed:7", "red");
bus satisfies Bus;
export const keepOptional = (value: Received<{ at: Date; n?: number }>): { at: string; n?: number } => value;
new Spoke<Events>("/bus/", { token: undefined }) satisfies Bus & Spoke;
`;

Deno.test("the types of the package and the example service check without those of Deno", async () => {
  const home = `${project}/service`;
  copyExample("node-service", home);
  Deno.writeTextFileSync(`${home}/typed.ts`, TYPED_PROGRAM);
  const tsc = "npx tsc typed.ts server.ts --noEmit --allowImportingTsExtensions --strict --target es2023 --types node";
  await succeed(home, `${tsc} --module nodenext --lib es2023 --lib es2023`);
  await succeed(home, `${tsc} --module preserve --moduleResolution bundler --lib es2023,dom`);
  await succeed(home, `${tsc} --module nodenext --exactOptionalPropertyTypes --noUncheckedIndexedAccess`);
});

Deno.test("the example shop compiles with the settings of tsc --init", async () => {
  const home = `${project}/shop`;
  copyExample("shop", home);
  await succeed(home, "npx tsc --init; npx tsc --noEmit --allowImportingTsExtensions --types node");
});

Deno.test("the package does not install fast-check or the NATS client", () => {
  for (const name of ["fast-check", "@nats-io"]) assert(!exists(`${project}/node_modules/${name}`), name);
});

const TENANT_PROGRAM = `
import { AsyncLocalStorage } from "node:async_hooks";
import { openBus } from "@ollie/ollie";
const tenant = new AsyncLocalStorage();
const bus = await openBus("mem:");
const worker = bus.work("g", "n", async (job) => {
  console.log(tenant.getStore() ?? "nobody");
  await null;
  tenant.enterWith(job.text());
});
for (const name of ["ann", "bob", "eve"]) await bus.publish("n", name);
await worker.drain();
await bus.close();
`;

Deno.test("no job inherits the tenant of a process's first call of enterWith", async () => {
  Deno.writeTextFileSync(`${project}/tenant.mjs`, TENANT_PROGRAM);
  for (const [name, executable] of Object.entries(RUNTIMES)) {
    await using program = new Running([executable, `${project}/tenant.mjs`]);
    assert.deepEqual(await program.stdout.rest(), ["nobody", "nobody", "nobody"], name);
  }
});

/** Starts hub_service.js. Returns its first line, which is the hub's URL or an error. */
async function startService(executable: string, mode: string, options: object) {
  const service = new Running([executable, `${project}/hub_service.js`, mode, JSON.stringify(options)]);
  const url = await service.stdout.next() ?? assert.fail((await service.stderr.rest()).join("\n"));
  const expectExit = async () => {
    await service.closeInput();
    assert.equal((await within(service.status, "the end of the service")).code, 0);
    assert.deepEqual(await service.stdout.rest(), []);
  };
  return { service, url, expectExit, [Symbol.asyncDispose]: () => service[Symbol.asyncDispose]() };
}

async function fetchText(url: string, init?: RequestInit): Promise<string> {
  const response = await fetch(url, init);
  return `${response.status} ${await response.text()}`;
}

async function sendAndReset(port: number, text: string): Promise<void> {
  const socket = connect(port, "127.0.0.1").on("error", () => {});
  await new Promise((resolve) => socket.write(text, resolve));
  await new Promise((resolve) => socket.closed ? resolve(undefined) : socket.resetAndDestroy().on("close", resolve));
}

async function checkRoutes(t: Deno.TestContext, url: string): Promise<void> {
  const { host, port, pathname } = new URL(`${url}/`);
  const headers = { authorization: "Bearer s3cret" };
  await using bus = await openBus(`ws://:s3cret@${host}${pathname}`);

  await t.step("it refuses a client without a token", async () => {
    assert.match(await fetchText(`${url}/metrics`), /^401 /);
    await assert.rejects(RawWebSocket.connect(Number(port), { path: pathname }), /401/);
  });

  await t.step("it serves pages of its own origin, and refuses those of another", async () => {
    const fetchFrom = (origin: string) => fetchText(`${url}/metrics`, { headers: { ...headers, origin } });
    assert.match(await fetchFrom(`http://${host}`), /^200 /);
    assert.match(await fetchFrom("https://example.com"), /^403 /);
  });

  await t.step("it serves the dashboard, the client, its metrics and its description", async () => {
    assert.match(await fetchText(`${url}/`, { headers: { ...headers, accept: "text/html" } }), /^200 <!doctype/i);
    for (const path of ["spoke.js", "metrics", "openapi.json"]) {
      assert.match(await fetchText(`${url}/${path}`, { headers }), /^200 /, path);
    }
  });

  await t.step("it passes a short and a long body to an event stream and to a WebSocket", async () => {
    await using stream = await EventStream.open(`${url}/sub/text`, headers);
    await using events = bus.subscribe("text");
    await events.ready;
    for (const body of ["red", "long".repeat(100_000)]) {
      assert.match(await fetchText(`${url}/pub/text`, { method: "POST", headers, body }), /^200 /);
      assert.equal(parseStreamedEnvelope(await stream.event()).payload, body);
      assert.equal((await events.next()).value?.text(), body);
    }
  });

  await t.step("it forgets an event stream whose client has left", async () => {
    await until("no stream", async () => /^ollie_\w*streams 0$/m.test(await fetchText(`${url}/metrics`, { headers })));
  });

  await t.step("it outlasts clients that send garbage, or reset their connections", async () => {
    const post =
      `POST ${pathname}pub/a HTTP/1.1\r\nhost: ${host}\r\nauthorization: Bearer s3cret\r\ncontent-length: 9\r\n\r\n`;
    const handshakes = [headers, {}].map((headers) => handshakeText(Number(port), { path: pathname, headers }));
    for (const text of ["\0garbage\r\n\r\n", post, ...handshakes]) await sendAndReset(Number(port), text);
    assert.match(await fetchText(`${url}/healthz`), /^200 /);
  });

  await t.step("it checks the signature of a webhook", async () => {
    const post = (secret: string) => {
      const signature = `sha256=${createHmac("sha256", secret).update("push").digest("hex")}`;
      const headers = { authorization: "Bearer h00k", "x-hub-signature-256": signature };
      return fetchText(`${url}/pub/hook`, { method: "POST", body: "push", headers });
    };
    assert.match(await post("key"), /^200 /);
    assert.match(await post("guess"), /^401 /);
  });

  await t.step("it hands out a job, and passes on the answer", async () => {
    await using worker = bus.work("shouts", "shout", (job) => job.text().toUpperCase(), { reply: true });
    await worker.ready;
    assert.equal((await bus.request("shout", "hello")).text(), "HELLO");
  });

  await t.step("it reports who is present", async () => {
    await using spoke = new Spoke(`ws://${host}${pathname}`, { token: "s3cret" });
    const room = spoke.presence("room");
    await room.ready;
    assert.deepEqual(room.members.map(({ name }) => name), ["ana"]);
  });

  await t.step("it refuses a body and a message that exceed the limit", async () => {
    const body = new Uint8Array(2_000_000);
    assert.match(await fetchText(`${url}/pub/text`, { method: "POST", headers, body }), /^413 /);
    using client = await RawWebSocket.connect(Number(port), { path: pathname, headers });
    await client.send({ opcode: OPCODE.text, payload: "x", length: 100_000_000 });
    assert.equal((await client.ending())?.code, 1009);
  });
}

for (const [runtime, executable] of Object.entries(RUNTIMES)) {
  Deno.test(`${runtime} requires each module, and gets no new global`, async () => {
    const specifiers = JSON.stringify(SPECIFIERS.filter((specifier) => !specifier.endsWith("/conformance")));
    const program = `const before = new Set(Reflect.ownKeys(globalThis));
      for (const specifier of ${specifiers}) require(specifier);
      console.log(JSON.stringify(Object.getOwnPropertyNames(globalThis).filter((name) => !before.has(name))));`;
    Deno.writeTextFileSync(`${project}/required.cjs`, program);
    assert.equal(await succeed(project, `'${executable}' required.cjs 2>/dev/null`), "[]\n");
  });

  Deno.test(`${runtime} gets a sentence for a module that needs Deno`, async () => {
    Deno.writeTextFileSync(`${project}/redis.js`, 'import "@ollie/ollie/redis";');
    const { output } = await run(project, `'${executable}' redis.js`);
    assert.match(output, /^error: cannot load @ollie\/ollie\/redis: it needs Deno; /im);
  });

  Deno.test(`${runtime} gets a sentence for a backend that needs Deno`, async () => {
    const program = `import { DirectoryBus, NinepBus } from "@ollie/ollie/unstable/backend";
      for (const Backend of [DirectoryBus, NinepBus]) {
        try {
          new Backend("unix:bus");
        } catch ({ code, message }) {
          console.log(code, message);
        }
      }`;
    Deno.writeTextFileSync(`${project}/backends.js`, program);
    const output = await succeed(project, `'${executable}' backends.js 2>/dev/null`);
    assert.match(output, /^(unsupported cannot open "unix:bus": such a bus needs Deno; .*\n){2}$/);
  });

  for (const [mode, store] of [["alone", "mem:"], ["alone", "sqlite:"], ["express", "mem:"]]) {
    Deno.test(`a hub in ${runtime} serves its routes: ${mode}, on ${store}`, async (t) => {
      const tokens = "s3cret ana all\nh00k github pub=hook secret=key\n";
      const address = store === "mem:" ? store : `${store}${project}/${runtime}.db`;
      await using hub = await startService(executable, mode, { address, tokens });
      await checkRoutes(t, hub.url);
      const headers = { authorization: "Bearer s3cret", "content-type": "application/json" };
      if (mode === "express") {
        await t.step("it refuses a request whose body a middleware has read", async () => {
          const answer = await fetchText(`${hub.url}/pub/parsed`, { method: "POST", headers, body: "{}" });
          assert.match(answer, /^400 .*mount the hub before body parsers/);
        });
      }
      await t.step("the process exits once the hub has closed its clients", async () => {
        await using spoke = new Spoke(`${hub.url.replace("http", "ws")}/`, { token: "s3cret" });
        await spoke.publish("color", "red");
        await using _stream = await EventStream.open(`${hub.url}/sub/text`, headers);
        await hub.expectExit();
      });
    });
  }

  Deno.test(`a mounted hub in ${runtime} responds behind compression`, async () => {
    const address = `sqlite:${project}/${runtime}-compression.db`;
    await using hub = await startService(executable, "express", { address, anonymous: true });
    const body = "x".repeat(200_000);
    await fetchText(`${hub.url}/pub/a`, { method: "POST", body });
    const { events } = await within(fetch(`${hub.url}/history/a`).then((page) => page.json()), "the history");
    assert.equal(events[0].payload, body);
  });

  Deno.test(`a mounted hub in ${runtime} closes only the upgrades that the service does not take`, async () => {
    await using hub = await startService(executable, "express", { anonymous: true, chat: true });
    const port = Number(new URL(hub.url).port);
    using chat = await RawWebSocket.connect(port, { path: "/chat" });
    await assert.rejects(within(RawWebSocket.connect(port, { path: "/none" }), "the close"), /no answer/);
    await chat.say("hello");
    assert.equal(await chat.text(), '"hello"');
  });

  Deno.test(`a mounted hub in ${runtime} survives the reset of an upgrade with a body`, async () => {
    await using hub = await startService(executable, "express", { anonymous: true });
    const port = Number(new URL(hub.url).port);
    const socket = connect(port, "127.0.0.1").on("error", () => {});
    socket.write(handshakeText(port, { path: "/bus/", headers: { "Content-Length": "5" } }));
    await within(once(socket, "data"), "the response");
    socket.resetAndDestroy();
    assert.match(await fetchText(`${hub.url}/healthz`), /^200 /);
    await hub.expectExit();
  });

  Deno.test(`a mounted hub in ${runtime} refuses a body that comes with an offer of h2c`, async () => {
    await using hub = await startService(executable, "express", { anonymous: true });
    const socket = connect(Number(new URL(hub.url).port), "127.0.0.1");
    const offer = "connection: upgrade\r\nupgrade: h2c";
    socket.write(`POST /bus/pub/a HTTP/1.1\r\nhost: localhost\r\n${offer}\r\ncontent-length: 3\r\n\r\nred`);
    const [response] = await within(once(socket, "data"), "the response").finally(() => socket.destroy());
    assert.match(String(response), /^HTTP\/1.1 400 /);
  });

  Deno.test(`a hub in ${runtime} speaks TLS, and replaces its certificate`, async () => {
    const create = async (name: string) => {
      const [cert, key] = (await certificate(project, name)).map((path) => Deno.readTextFileSync(path));
      return { cert, key };
    };
    const [first, second] = [await create("first"), await create("second")];
    await using hub = await startService(executable, "alone", { tls: first });
    const port = Number(new URL(hub.url).port);
    await using bus = await openBus(`wss://localhost:${port}`, { ca: first.cert });
    await bus.publish("color", "red");
    await hub.service.write(`${JSON.stringify(second)}\n`);
    assert.equal(await hub.service.stdout.next(), "changed");
    await assert.rejects(getOverTls(port, first.cert));
    await sendAndReset(port, "GET / HTTP/1.1\r\n\r\n");
    using _silent = await Deno.connect({ port });
    assert.match(await getOverTls(port, second.cert), /ok/);
    assert.equal((await bus.publish("color", "green")).id, "2");
    await hub.expectExit();

    await using refused = await startService(executable, "alone", { tls: { ...first, key: second.key } });
    assert.match(refused.url, /^BusError: cannot listen at \S+ the key does not belong to the first certificate; /);
  });

  Deno.test(`two hubs in ${runtime} share a port only with reusePort`, async () => {
    await using first = await startService(executable, "alone", { reusePort: true });
    const port = Number(new URL(first.url).port);
    await using second = await startService(executable, "alone", { port, reusePort: true });
    assert.equal(second.url, first.url);
    await using third = await startService(executable, "alone", { port });
    assert.match(third.url, /^BusError: cannot listen at \S+ address already in use; stop the program there/);
    await third.expectExit();
  });

  Deno.test(`a hub in ${runtime} refuses the transport deno`, async () => {
    await using hub = await startService(executable, "alone", { transport: "deno" });
    assert.match(hub.url, /^BusError: cannot serve a hub on the transport deno: that needs Deno; /);
  });
}
