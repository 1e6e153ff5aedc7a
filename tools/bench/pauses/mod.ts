/**
 * The longest pause of a hub on a grown bus, for each HTTP operation, control message and chore. The part logs each
 * call on standard error, and its table has the longest pauses.
 */
import { isClientMessageType, listClientMessageTypes } from "../../../lib/protocols/hub/message.ts";
import { sleep } from "../interrupt.ts";
import type { Row } from "../measure.ts";
import { CONTROL_CALLS, HTTP_CALLS } from "./calls.ts";
import { buildGrownBus, CALLERS } from "./grown_bus.ts";
import { HubSocket, ProbedHub } from "./probed_hub.ts";

/** Number of operations that have a row of their own. */
const LISTED_OPERATIONS = 10;

const RETENTION = ["session.>", "metrics.>"].flatMap((filter) => ["--retention", `topic=${filter},older-than=359d`]);

const CHORES = [
  { operation: "retention with two rules by topic", options: RETENTION, run: awaitRetention },
  { operation: "a reload of the tokens", options: [], run: addToken },
];

/** The longest pause of one call. */
interface Pause {
  /** The method and path, the type of the message, or the chore. */
  readonly operation: string;
  readonly call: string;
  readonly ms: number;
}

/** Builds the bus, and measures all pauses. */
export async function benchPauses(scratch: string): Promise<Row[]> {
  await buildGrownBus(scratch);
  const longest = new Map<string, number>();
  for await (const { operation, call, ms } of measurePauses(scratch)) {
    console.error(`${ms.toFixed(0).padStart(6)} ms  ${call}`);
    longest.set(operation, Math.max(longest.get(operation) ?? 0, ms));
  }
  const rows = Array.from(longest, ([label, value]): Row => ({ label, unit: "ms", value }));
  const others = rows.sort((a, b) => b.value - a.value).splice(LISTED_OPERATIONS);
  return [...rows, { ...others[0], label: `each of the other ${others.length}, at most` }];
}

/** Measures the pauses on copies of the bus that `buildGrownBus` has written into a directory. */
async function* measurePauses(grown: string): AsyncGenerator<Pause> {
  for (const token of Object.keys(CALLERS)) {
    yield* measureHttp(grown, token);
    yield* measureControl(grown, token);
  }
  for (const { operation, options, run } of CHORES) {
    await using hub = await ProbedHub.start(grown, options);
    yield { operation, call: operation, ms: await hub.measurePause(() => run(hub)) };
  }
}

async function* measureHttp(grown: string, token: string): AsyncGenerator<Pause> {
  let hub: ProbedHub | undefined;
  try {
    for (const { id, method, route } of await readOperations(hub = await ProbedHub.start(grown))) {
      for (const { path, body, type, label, needsFullToken, isDestructive } of HTTP_CALLS[id]) {
        if (needsFullToken && token !== "full") continue;
        const current = hub ??= await ProbedHub.start(grown);
        await prepareOperation(current, token, id);
        const target = await fillIn(current, token, path);
        const init = {
          body: body && await fillIn(current, token, body),
          headers: { ...type && { "content-type": type } },
        };
        const ms = await current.measurePause(async () => {
          // To collect a long body would delay the pings.
          await (await current.request(token, method, target, init)).body?.pipeTo(new WritableStream());
          // The hub goes on counting after it has answered.
          if (id === "getMetrics") await current.request(token, "GET", "/work").then((response) => response.bytes());
        });
        const call = `${method} ${label ?? `${path} ${body ?? ""}`.trim()} (${token})`;
        yield { operation: `\`${method} ${route}\``, call, ms };
        if (!isDestructive) continue;
        hub = undefined;
        await current[Symbol.asyncDispose]();
      }
    }
  } finally {
    await hub?.[Symbol.asyncDispose]();
  }
}

/** Returns the operations in the order of `HTTP_CALLS`. A test checks that each has its calls there. */
async function readOperations(hub: ProbedHub) {
  const document: { paths: Record<string, Record<string, { operationId: string }>> } =
    await (await hub.request("full", "GET", "/openapi.json?forms=all")).json();
  const operations = Object.entries(document.paths).flatMap(([route, methods]) =>
    Object.entries(methods).map(([method, { operationId: id }]) => ({ id, method: method.toUpperCase(), route }))
  );
  const ids = Object.keys(HTTP_CALLS);
  return operations.sort((a, b) => ids.indexOf(a.id) - ids.indexOf(b.id));
}

async function prepareOperation(hub: ProbedHub, token: string, id: string): Promise<void> {
  const post = async (path: string, headers = {}) =>
    await (await hub.request(token, "POST", path, { headers })).bytes();
  if (id === "cancelDelayedEvent") await post("/pub/remind:key?due=1d", { "idempotency-key": "key" });
  // A group cannot lose its only filter.
  if (id === "removeGroupFilter") await post("/work/mail?filter=remind:*&wait=1");
}

/** Replaces the placeholder in a path or a body. */
async function fillIn(hub: ProbedHub, token: string, text: string): Promise<string> {
  const request = async (method: string, path: string) => await (await hub.request(token, method, path)).json();
  const finders: Record<string, () => Promise<string>> = {
    "{lease}": async () => (await request("POST", "/work/orders?filter=order.>&format=json")).job,
    "{dead}": async () => (await request("GET", "/history/mail:7?limit=1")).events[0].id,
    "{waiting}": async () => (await request("GET", "/history/order.>?limit=1")).events[0].id,
    "{reminder}": async () => (await request("POST", "/pub/remind:id?due=1d")).id,
  };
  const placeholder = Object.keys(finders).find((placeholder) => text.includes(placeholder));
  if (placeholder === undefined) return text;
  const value = await finders[placeholder]();
  return text === placeholder ? value : text.replace(placeholder, encodeURIComponent(value));
}

async function* measureControl(grown: string, token: string): AsyncGenerator<Pause> {
  await using hub = await ProbedHub.start(grown);
  for (const type of listClientMessageTypes().filter(isClientMessageType)) {
    for (const { payload, answer, label = "", needsJob } of CONTROL_CALLS[type]) {
      using socket = await HubSocket.open(hub.url, token);
      const { job } = needsJob ? await socket.ask("__work", { group: "orders", topic: "order.>" }, "__job") : {};
      const fields = type === "__authenticate" ? { token } : { job, ...payload };
      const ms = await hub.measurePause(async () => {
        await socket.ask(type, fields, answer);
        // The worker searches for its first job after the answer.
        if (type === "__work") await sleep(1000);
      });
      yield { operation: `\`${type}\``, call: `${`${type} ${label}`.trim()} (${token})`, ms };
    }
  }
}

/** Waits for the first run, which removes the events of the oldest day. */
async function awaitRetention(hub: ProbedHub): Promise<void> {
  for (const filter of ["session.>", "metrics.>"]) {
    const path = `/sub/${filter}?replay=all&until=359d&limit=1&format=ndjson`;
    while ((await (await hub.request("full", "GET", path)).text()).includes('"topic"')) await sleep(1000);
  }
  await sleep(5000);
}

async function addToken(hub: ProbedHub): Promise<void> {
  Deno.writeTextFileSync(`${hub.directory}/tokens`, "added newcomer sub=all.>\n", { append: true });
  while (!await hub.request("added", "GET", "/access").then((response) => response.json(), () => false)) {
    await sleep(200);
  }
}
