/** One table of refusals, which holds for each interface that can express the request. */
import assert from "node:assert/strict";
import { HubBus, SqliteBus } from "../../../../lib/backends/mod.ts";
import type { BatchEvent, RawPublishOptions } from "../../../../lib/core/bus/bus.ts";
import { ALL_PERMISSIONS } from "../../../../lib/servers/auth/access.ts";
import {
  Access,
  type AccessOptions,
  ClientLimiter,
  type ClientLimits,
  serveHub,
} from "../../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../../lib/servers/mqtt/mod.ts";
import { serveNtfy } from "../../../../lib/servers/ntfy/mod.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import type { ErrorCode } from "../../../../mod.ts";
import { take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { TestClient } from "../../../servers/mqtt/mqtt_client.ts";

type Outcome = ErrorCode | "allowed";

/** Serves one bus on all interfaces. The token `eve` has the permissions. */
async function serve(permissions: AccessOptions, limits?: ClientLimits, hasName = true) {
  const stack = new AsyncDisposableStack();
  const bus = stack.use(new SqliteBus(`${stack.use(temporaryDirectory()).path}/bus.db`));
  const tokens = {
    authenticate: (name: string) => Promise.resolve(new Access({ ...hasName && { name }, ...permissions })),
  };
  const options = { port: 0, tokens, limiter: new ClientLimiter(limits) };
  const hub = stack.use(await serveHub(bus, options)).url;
  const address = hub.replace("http", "ws");
  return Object.assign(stack, {
    bus,
    hub,
    startNtfy: () => stack.use(serveNtfy(bus, options)).url,
    connect: () => stack.use(new HubBus(address, { token: "eve" })),
    connectSpoke: () => stack.use(new Spoke(address, { token: "eve" })),
    async connectMqtt() {
      const { url } = stack.use(await serveMqtt(bus, options));
      return stack.use(await TestClient.connect(url, { protocolVersion: 5, username: "x", password: "eve" })).client;
    },
  });
}

type Servers = Awaited<ReturnType<typeof serve>>;

async function request(url: string, method = "GET", headers: object = {}, body?: string): Promise<Outcome> {
  const response = await fetch(url, { method, body, headers: { ...headers, authorization: "Bearer eve" } });
  await response.body?.cancel();
  // The server sends only codes that it knows.
  return (response.headers.get("ollie-error-code") as ErrorCode | null) ?? "allowed";
}

function settle(call: Promise<unknown>): Promise<Outcome> {
  return call.then(() => "allowed", (error) => {
    if (/Not authorized|Bad User Name/.test(error.message) || error.packet?.granted?.[0] === 0x87) return "forbidden";
    return /Quota exceeded/.test(error.message) ? "overloaded" : error.code;
  });
}

function formatQuery({ due, cron, timeZone: tz, keyForMs }: RawPublishOptions): string {
  const key_for = keyForMs && `${keyForMs}ms`;
  return `${new URLSearchParams(
    Object.entries({ due, cron, tz, key_for }).flatMap(([name, text]) => text ? [[name, text]] : []),
  )}`;
}

interface Publisher {
  /** The options that the protocol has. */
  readonly options: readonly (keyof RawPublishOptions)[];
  /** Whether the server delays an event beyond the rate, instead of refusing it. */
  readonly isThrottled?: boolean;
  publish(servers: Servers, topic: string, payload: string, options: RawPublishOptions): Promise<Outcome>;
}

const HUB_OPTIONS = ["headers", "due", "cron", "timeZone", "key", "keyForMs"] as const;

const PUBLISHERS: Record<string, Publisher> = {
  WebSocket: {
    options: HUB_OPTIONS,
    isThrottled: true,
    publish: (servers, ...event) => settle(servers.connect().publish(...event)),
  },
  POST: {
    options: HUB_OPTIONS,
    publish({ hub }, topic, payload, options) {
      const headers = Object.entries(options.headers ?? {}).map(([name, value]) => [`ollie-header-${name}`, value]);
      if (options.key !== undefined) headers.push(["idempotency-key", options.key]);
      return request(`${hub}/pub/${topic}?${formatQuery(options)}`, "POST", Object.fromEntries(headers), payload);
    },
  },
  "a batch": {
    options: HUB_OPTIONS,
    publish({ hub }, topic, payload, { timeZone: tz, key, keyForMs, ...options }) {
      const line = JSON.stringify({ topic, payload, tz, key, key_for: keyForMs && `${keyForMs}ms`, ...options });
      return request(`${hub}/pub`, "POST", { "content-type": "application/x-ndjson" }, line);
    },
  },
  MQTT: {
    options: ["headers"],
    isThrottled: true,
    publish(servers, topic, payload, { headers = {} }) {
      // As a user property, it would name no reply topic.
      const { "Reply-To": capitalized, "reply-to": lowerCase, ...others } = headers;
      const replyTo = lowerCase ?? capitalized;
      const properties = {
        ...replyTo === undefined ? {} : { responseTopic: replyTo.replace(".", "/") },
        ...Object.keys(others).length === 0 ? {} : { userProperties: others },
      };
      return settle(
        servers.connectMqtt().then((client) => client.publishAsync(topic, payload, { qos: 1, properties })),
      );
    },
  },
  ntfy: {
    options: ["due"],
    publish(servers, topic, payload, { due }) {
      const headers = due === undefined ? {} : { at: `${Date.parse(due) / 1000}` };
      return request(`${servers.startNtfy()}/${topic}`, "POST", headers, payload);
    },
  },
};

interface PublishRule {
  readonly permissions: AccessOptions;
  readonly hasName?: boolean;
  /** An allowed event that the client publishes first. */
  readonly earlier?: Pick<BatchEvent, "options"> & { readonly payload: string };
  readonly payload?: string;
  readonly options?: RawPublishOptions;
  readonly outcome: Outcome;
  /** Whether unfinished jobs fill the retention rule of the topic. */
  readonly isRuleFull?: boolean;
  readonly limits?: ClientLimits;
}

const CHAT = { publish: ["chat"] };
const REMINDERS = { publish: ["chat"], schedule: ["chat"] };
const GUEST = { ...REMINDERS, filters: { subscribe: ["door.>"] } };
const replyTo = (topic: string, name = "reply-to") => ({ headers: { [name]: topic } });
const LATER = { due: new Date(Math.floor(Date.now() / 1000) * 1000 + 3_600_000).toISOString() };
const recur = (cron: string) => ({ cron, timeZone: "UTC" });

/** The outcomes of an event on the topic `chat`. */
const PUBLISH_RULES: Record<string, PublishRule> = {
  "no permission": { permissions: {}, outcome: "forbidden" },
  "only other kinds of permission": {
    permissions: { filters: { subscribe: [">"], schedule: [">"] }, work: true },
    outcome: "forbidden",
  },
  "expired permissions": { permissions: { ...CHAT, expires: 1 }, outcome: "forbidden" },
  "no signature": { permissions: { ...CHAT, secrets: ["s3cret"] }, outcome: "forbidden" },
  "a listed schedule": { permissions: REMINDERS, options: LATER, outcome: "allowed" },
  "an unlisted schedule": { permissions: CHAT, options: LATER, outcome: "forbidden" },
  "a schedule without an author": {
    permissions: REMINDERS,
    hasName: false,
    options: LATER,
    outcome: "forbidden",
  },
  "an unlisted cron": { permissions: CHAT, options: recur("0 0 1 1 *"), outcome: "forbidden" },
  "a cron with one second": { permissions: REMINDERS, options: recur("30 * * 29 2 *"), outcome: "allowed" },
  "a cron with two seconds": { permissions: REMINDERS, options: recur("0,30 0 0 29 2 *"), outcome: "forbidden" },
  "a cron with every second": { permissions: REMINDERS, options: recur(" *  * * * * *"), outcome: "forbidden" },
  "one schedule too many": {
    permissions: REMINDERS,
    limits: { schedules: 1 },
    earlier: { payload: "x", options: LATER },
    options: LATER,
    outcome: "overloaded",
  },
  "too large a schedule": {
    permissions: REMINDERS,
    limits: { scheduledBytes: 1 },
    payload: "xx",
    options: LATER,
    outcome: "refused",
  },
  "one lasting key too many": {
    permissions: CHAT,
    limits: { keys: 1 },
    earlier: { payload: "x", options: { key: "a", keyForMs: 3_600_000 } },
    options: { key: "b", keyForMs: 3_600_000 },
    outcome: "overloaded",
  },
  "an unlisted priority": { permissions: CHAT, options: { headers: { "job-priority": "1" } }, outcome: "forbidden" },
  "another's reply topic": { permissions: CHAT, options: { headers: { "reply-to": "reply.1" } }, outcome: "forbidden" },
  "its own reply topic": {
    permissions: GUEST,
    options: replyTo(`${new Access({ name: "eve" }).inbox}1`),
    outcome: "allowed",
  },
  "a readable reply topic": { permissions: GUEST, options: replyTo("door.front"), outcome: "forbidden" },
  "a private reply topic": { permissions: GUEST, options: replyTo("direct:eve"), outcome: "forbidden" },
  "a readable Reply-To": { permissions: GUEST, options: replyTo("door.front", "Reply-To"), outcome: "forbidden" },
  "a delay and a readable reply topic": {
    permissions: GUEST,
    options: { ...LATER, ...replyTo("door.front") },
    outcome: "forbidden",
  },
  "a cron and a readable reply topic": {
    permissions: GUEST,
    options: { ...recur("0 0 1 1 *"), ...replyTo("door.front") },
    outcome: "forbidden",
  },
  "a full retention rule": { permissions: CHAT, isRuleFull: true, outcome: "overloaded" },
  "a full retention rule and a full token": { permissions: ALL_PERMISSIONS, isRuleFull: true, outcome: "allowed" },
  "payloads beyond the rate": {
    permissions: CHAT,
    earlier: { payload: "x".repeat(4000) },
    outcome: "overloaded",
    limits: { bytes: 1 },
  },
  "payloads beyond the rate and no name": {
    permissions: CHAT,
    hasName: false,
    earlier: { payload: "x".repeat(4000) },
    outcome: "overloaded",
    limits: { bytes: 1 },
  },
  "keys beyond the rate": {
    permissions: CHAT,
    earlier: { payload: "x", options: { key: "x".repeat(990) } },
    outcome: "overloaded",
    limits: { bytes: 1 },
  },
};

for (
  const [rule, { permissions, earlier, payload = "x", options = {}, ...expected }] of Object.entries(PUBLISH_RULES)
) {
  for (const [way, { publish, ...protocol }] of Object.entries(PUBLISHERS)) {
    const names = Object.keys({ ...earlier?.options, ...options });
    if (!names.every((name) => protocol.options.some((known) => known === name))) continue;
    if (expected.limits?.bytes !== undefined && protocol.isThrottled) continue;
    Deno.test(`an event with ${rule} is ${expected.outcome} by ${way}`, async () => {
      await using servers = await serve(permissions, expected.limits, expected.hasName);
      const { bus } = servers;
      if (expected.isRuleFull) bus.upkeep.findFullRule = () => "unfinished jobs fill the retention limit";
      if (earlier) assert.equal(await publish(servers, "chat", earlier.payload, earlier.options ?? {}), "allowed");
      const events = servers.use(bus.subscribe(">"));
      await events.ready;
      const schedulesBefore = await bus.later.list();
      assert.equal(await publish(servers, "chat", payload, options), expected.outcome);
      await bus.publish("end", "");
      const isScheduled = (await bus.later.list()).length > schedulesBefore.length;
      const isPublished = (await take(events, 1))[0].topic === "chat";
      assert.equal(isScheduled || isPublished, expected.outcome === "allowed");
    });
  }
}

const READERS: Record<string, (servers: Servers, topic: string) => Promise<Outcome>> = {
  "a subscription": (servers, topic) => settle(servers.connectSpoke().subscribe(topic).ready),
  "a page on a WebSocket": (servers, topic) => settle(servers.connectSpoke().history(topic)),
  presence: (servers, topic) => settle(servers.connectSpoke().presence(topic).ready),
  "an event stream": ({ hub }, topic) => request(`${hub}/sub/${topic}`),
  "GET /last": ({ hub }, topic) => request(`${hub}/last/${topic}`),
  "GET /history": ({ hub }, topic) => request(`${hub}/history/${topic}`),
  MQTT: (servers, topic) =>
    settle(servers.connectMqtt().then((client) => client.subscribeAsync(topic.replace(".", "/")))),
  ntfy: (servers, topic) => request(`${servers.startNtfy()}/${topic}/json`),
};

const READ_RULES: Record<string, [permissions: AccessOptions, topic: string, outcome: Outcome]> = {
  "its own private topic": [{}, "direct:eve", "allowed"],
  "a topic that it may only publish": [{ filters: { publish: [">"] }, work: true }, "chat", "forbidden"],
  "another's private topic": [{ filters: { subscribe: [">"] } }, "direct:ann", "forbidden"],
  "another's inbox": [{ filters: { subscribe: [">"] } }, "reply.1", "forbidden"],
};

for (const [rule, [permissions, topic, outcome]] of Object.entries(READ_RULES)) {
  for (const [way, read] of Object.entries(READERS)) {
    Deno.test(`a client that reads ${rule} is ${outcome} by ${way}`, async () => {
      await using servers = await serve(permissions);
      await servers.bus.publish(topic, "x");
      assert.equal(await read(servers, topic), outcome);
    });
  }
}
