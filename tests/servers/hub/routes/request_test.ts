/** `POST /request/TOPIC`. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { reply } from "../../../../lib/core/bus/request.ts";
import { readTtlMs } from "../../../../lib/core/event/headers.ts";
import { ERROR_CODE_HEADER } from "../../../../lib/platform/errors/bus_error.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { awaitReady, take } from "../../../support/reading.ts";
import { transportOption } from "../transport.ts";

/** Starts a hub, and subscribes to the requests of the topic `ask`. */
async function startScene(maxConnections?: number) {
  const stack = new AsyncDisposableStack();
  const bus = stack.use(new MemoryBus());
  const hub = stack.use(await serveHub(bus, { port: 0, maxConnections, log() {}, ...transportOption() }));
  const requests = stack.use(await awaitReady(bus.subscribe("ask")));
  return Object.assign(stack, {
    bus,
    hub,
    ask: (query = "", init: RequestInit = {}) => fetch(`${hub.url}/request/ask${query}`, { method: "POST", ...init }),
    takeRequest: async () => (await take(requests, 1))[0],
  });
}

async function readError(response: Response): Promise<string> {
  return `${response.status} ${response.headers.get(ERROR_CODE_HEADER)} ${await response.text()}`;
}

Deno.test("a request over HTTP and its answer keep their bytes and headers", async () => {
  await using scene = await startScene();
  const headers = { "content-type": "image/png", "ollie-header-size": "small", "ollie-header-reply-to": "reply.other" };
  const responding = scene.ask("", { body: Uint8Array.of(255, 0), headers });
  const request = await scene.takeRequest();
  assert.deepEqual([...request.payload], [255, 0]);
  assert.deepEqual([request.headers?.["content-type"], request.headers?.size], ["image/png", "small"]);
  const answerHeaders = { "content-type": "image/gif", "width": "3" };
  await scene.bus.publish(request.headers?.["reply-to"] ?? "", Uint8Array.of(0, 254), { headers: answerHeaders });
  const response = await responding;
  assert.deepEqual([response.status, ...await response.bytes()], [200, 0, 254]);
  assert.equal(response.headers.get("content-type"), "image/gif");
  assert.equal(response.headers.get("ollie-header-width"), "3");
  assert.match(response.headers.get("content-security-policy") ?? "", /sandbox/);
});

Deno.test("concurrent requests over HTTP each get their own answer", async () => {
  await using scene = await startScene();
  const responses = ["a", "b"].map(async (body) => await (await scene.ask("", { body })).text());
  const requests = [await scene.takeRequest(), await scene.takeRequest()];
  for (const request of requests.reverse()) await reply(scene.bus, request, request.text().toUpperCase());
  assert.deepEqual(await Promise.all(responses), ["A", "B"]);
});

Deno.test("a request over HTTP gets 502 with the reason when its answer is an error", async () => {
  await using scene = await startScene();
  const responding = scene.ask();
  await reply(scene.bus, await scene.takeRequest(), "", "exit status 3");
  assert.equal(await readError(await responding), '502 failed the request "ask" failed: exit status 3\n');
});

Deno.test("a request over HTTP gets 504 and expires at its timeout", async () => {
  await using scene = await startScene();
  const responding = scene.ask("?timeout=1s");
  assert(Number(readTtlMs((await scene.takeRequest()).headers)) <= 1000);
  assert.match(await readError(await responding), /^504 timeout no answer to the request "ask" within 1000 ms/);
  assert.match(await readError(await scene.ask("?timeout=301")), /^400 invalid timeout= takes/);
  assert.match(await readError(await scene.ask("?due=1h")), /^400 invalid unknown parameter "due"/);
});

Deno.test("a full hub refuses a request without publishing it, until a waiting client leaves", async () => {
  await using scene = await startScene(1);
  const leaving = new AbortController();
  const first = scene.ask("?timeout=300", { signal: leaving.signal }).catch(() => {});
  await scene.takeRequest();
  assert.match(await readError(await scene.ask("", { body: "refused" })), /^503 .* too many connections/);
  leaving.abort();
  await first;
  const answering = scene.takeRequest().then((request) => reply(scene.bus, request, request.payload));
  await until("a free connection", async () => await (await scene.ask("", { body: "last" })).text() === "last");
  await answering;
});

Deno.test("a hub that closes reports to a waiting request that its outcome is unknown", async () => {
  await using scene = await startScene();
  const error = scene.ask("?timeout=300").then(readError);
  await scene.takeRequest();
  await scene.hub[Symbol.asyncDispose]();
  assert.match(await error, /^503 unknown-outcome /);
});
