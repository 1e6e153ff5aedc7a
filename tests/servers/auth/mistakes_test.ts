/** Only an explicit value grants access: each mistaken value, in each call that takes access, tokens or TLS. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { Access, createHubHandler, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import { formatPermissions } from "../../../lib/spoke/mod.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { publishAfter } from "../hub/publish_after.ts";
import { RawWebSocket } from "../hub/raw_websocket.ts";
import { TestClient } from "../mqtt/mqtt_client.ts";

const tokens = await Tokens.parse("s3cret ann all");
const log = () => {};
const quiet = { port: 0, log };

const MISTAKES: Record<string, unknown> = {
  "undefined": undefined,
  "null": null,
  "false": false,
  "true": true,
  "NaN": NaN,
  "an empty string": "",
  "an empty array": [],
  "an empty object": {},
  "unset variables": { cert: undefined, key: undefined },
  "an array of an unset variable": [undefined],
  "the wrapper of a socket": { send() {}, close() {} },
  "the row of a user": { id: 7, subscribe: [">"] },
  "a function that is not called": () => Access.full(),
  "tokens that are not awaited": Promise.resolve(tokens),
  "a refusal that is not awaited": Promise.resolve(undefined),
  "an expired Access": Access.full({ name: "ann", expires: 1 }),
};

/** Makes a call with a mistaken value, which a program in JavaScript can pass anywhere. It must throw. */
type Attempt = (value: never, bus: MemoryBus) => unknown;

async function publishOverHttp(url: string): Promise<void> {
  const response = await fetch(url, { method: "POST", headers: { authorization: "Bearer s3cret" } });
  await response.text();
  assert(response.ok, `status ${response.status}`);
}

const returning = (value: never) => ({ ...quiet, tokens: { authenticate: () => Promise.resolve(value) } });

const ATTEMPTS: Record<string, Attempt> = {
  "access of addConnection": (access, bus) => publishAfter(bus, (hub, port) => hub.addConnection(port, { access })),
  "the result of a login": (value, bus) =>
    publishAfter(bus, (hub, port) => hub.addConnection(port, { access: Promise.resolve(value) })),
  "access of changeAccess": (value, bus) =>
    publishAfter(bus, (hub, port) => hub.changeAccess(hub.addConnection(port).socket, value).catch(log)),
  "the socket of changeAccess": (value, bus) =>
    publishAfter(bus, (hub, port) => (hub.addConnection(port), hub.changeAccess(value, undefined))),
  "name of Access": (name) => new Access({ name }),
  "expires of Access": (expires) => new Access({ expires }),
  "secrets of Access": (secrets) => new Access({ secrets }),
  "a room of Access": (id, bus) => {
    const rooms = [{ type: "secret", id }];
    const access = new Access({ publish: rooms, subscribe: rooms });
    return publishAfter(bus, (hub, port) => hub.addConnection(port, { access }));
  },
  "a filter of Access": (filter) => new Access({ filters: { subscribe: [filter] } }),
  "name of Access.full": (name) => Access.full({ name }),
  "expires of Access.full": (expires) => Access.full({ expires }),
  "subscribe of Access.full": (subscribe) => Access.full(Object({ subscribe })),
  "a topic of formatPermissions": (topic) => formatPermissions({ subscribe: [topic] }),
  "a group of formatPermissions": (group) => formatPermissions({ work: [group] }),
  "the text of Tokens.parse": (text) => Tokens.parse(text),
  "the permissions of a token": (words) => Tokens.parse(`s3cret ann ${words}`),
  "tokens of createHubHandler": async (tokens, bus) =>
    (await createHubHandler(bus, { tokens, anonymous: true })).close(),
  "changeTokens of createHubHandler": async (value, bus) => {
    await using handler = await createHubHandler(bus, { tokens });
    await handler.changeTokens(value);
  },
  "the result of authenticate at a hub": async (value, bus) => {
    await using served = await serveHub(bus, returning(value));
    await publishOverHttp(`${served.url}/pub/secret`);
  },
  "the result of authenticate at ntfy": async (value, bus) => {
    await using served = serveNtfy(bus, returning(value));
    await publishOverHttp(`${served.url}/secret`);
  },
  "the result of authenticate at MQTT": async (value, bus) => {
    await using served = await serveMqtt(bus, returning(value));
    await using _ = await TestClient.connect(served.url, { username: "ann", password: "s3cret" });
  },
};

for (const serve of [serveHub, serveMqtt, serveNtfy]) {
  for (const option of ["tokens", "tls"]) {
    ATTEMPTS[`${option} of ${serve.name}`] = async (value, bus) =>
      (await serve(bus, { ...quiet, [option]: value })).close();
  }
  for (const method of ["changeTokens", "recheck", "changeCertificate"] as const) {
    ATTEMPTS[`${method} of ${serve.name}`] = async (value, bus) => {
      await using served = await serve(bus, { ...quiet, tokens });
      await served[method](value);
    };
  }

  Deno.test(`${serve.name} refuses options whose tokens it would not see`, async () => {
    await using bus = new MemoryBus();
    for (const options of [tokens, Promise.resolve({ tokens }), Object.create({ tokens })]) {
      await assert.rejects(
        async () => (await serve(bus, options)).close(),
        /options are (a promise|not a plain object)/,
      );
    }
  });

  Deno.test(`${serve.name} refuses tokens later, since its open connections have none`, async () => {
    await using bus = new MemoryBus();
    await using served = await serve(bus, quiet);
    await assert.rejects(served.changeTokens(tokens), { code: "unsupported" });
    await assert.rejects(served.recheck("ann"), { code: "unsupported" });
  });
}

/** Whether an error is a refusal, or names the mistake. */
function isClearError({ code, message }: Error & { code?: unknown }): boolean {
  if (code === "invalid" || code === "forbidden") return !message.includes("started without");
  return /login cannot be checked|^status (401|500)|^Connection refused/.test(message);
}

for (const [call, attempt] of Object.entries(ATTEMPTS)) {
  Deno.test(`no mistaken value grants access as ${call}`, async () => {
    await using bus = new MemoryBus();
    for (const [mistake, value] of Object.entries(MISTAKES)) {
      await assert.rejects(async () => await attempt(value as never, bus), isClearError, mistake);
    }
  });
}

Deno.test("Access.full refuses options that are undefined", () => {
  assert.throws(() => Access.full(undefined), { code: "invalid" });
});

Deno.test("an unset variable is neither a token nor a secret", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { ...quiet, tokens: { authenticate: () => Promise.resolve(Access.full()) } });
  for (const text of ["", "undefined", "null", "None"]) {
    for (const line of [`${text} ann all`, `${text} ann link sub=>`, `s3cret ann pub=a secret=${text}`]) {
      await assert.rejects(Tokens.parse(line), { name: "TokensError" }, line);
    }
    const protocols = ["ollie.v1", `ollie.token.${text}`];
    await assert.rejects(RawWebSocket.connect(Number(new URL(hub.url).port), { protocols }), /401/);
  }
});

Deno.test("a full token needs the word all, and no other permission", async () => {
  await assert.rejects(Tokens.parse("s3cret ann expires=2099-01-01"), /no permission; .* all for a full token/);
  await assert.rejects(Tokens.parse("s3cret ann all sub=news"), /remove it, or the other permissions/);
  using directory = temporaryDirectory();
  const { code, stdout, stderr } = await callOllie(["token", "add", `${directory.path}/t`, "ann", "--expires", "1d"]);
  assert.deepEqual([code, stdout, [...Deno.readDirSync(directory.path)]], [2, "", []]);
  assert.match(stderr, /--all for a full token/);
});
