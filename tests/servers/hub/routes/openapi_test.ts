/** The document at `/openapi.json`. Schemathesis checks the responses against it, in tests/integration/openapi. */
import assert from "node:assert/strict";
import { OPTION_NAMES } from "../../../../lib/core/work/fields.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { ServedDirectory } from "../served_directory.ts";
import { fetchOperations, recordRoutes } from "./operations.ts";

for (const dashboard of [true, false]) {
  Deno.test(`the document has exactly the routes of a hub ${dashboard ? "with" : "without"} a dashboard`, async () => {
    using recorded = recordRoutes();
    await using bus = new MemoryBus();
    await using hub = await serveHub(bus, { port: 0, dashboard });
    const routes = recorded.routes.toSorted();
    assert.equal(routes.includes("GET /"), dashboard);
    assert.deepEqual((await fetchOperations(hub.url)).map(({ method, path }) => `${method} ${path}`).sort(), routes);
  });
}

Deno.test("the document describes each parameter, including all options of a worker", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  const operations = await fetchOperations(hub.url);
  assert.deepEqual(
    operations.flatMap(({ parameters = [] }) => parameters).filter(({ description }) => !description),
    [],
  );
  const names = operations.find(({ operationId }) => operationId === "takeJob")?.parameters?.map(({ name }) => name);
  const options = OPTION_NAMES.map((name) => name === "limit" ? "group-limit" : name);
  assert.deepEqual(options.filter((name) => !names?.includes(name)), []);
});

const WITHOUT_LONG_WAITS: Record<string, string> = {
  "POST /work/{group}": "?wait=0&format=json",
  "POST /request/{topic}": "?timeout=1",
};

Deno.test("each text that a hub sends declares its charset", async () => {
  await using served = await ServedDirectory.start({ dashboard: true });
  await served.bus.publish("a", "22 °C");
  for (const { method, path } of await fetchOperations(served.url)) {
    const query = WITHOUT_LONG_WAITS[`${method} ${path}`] ?? "";
    const { headers, body } = await fetch(`${served.url}${path.replace(/\{\w+\}/g, "a")}${query}`, { method });
    await body?.cancel();
    if (body !== null) assert.match(headers.get("content-type") ?? "", /; charset=utf-8$/, `${method} ${path}`);
  }
});

Deno.test("each operation ignores the parameter with which jQuery bypasses caches", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  for (const { method, path } of await fetchOperations(hub.url)) {
    // The second parameter keeps a stream from opening, and a worker from waiting.
    const response = await fetch(`${hub.url}${path.replace(/\{\w+\}/g, "a")}?_=1798761600000&sinse=1h`, { method });
    assert.doesNotMatch(await response.text(), /^unknown parameter "_"/, `${method} ${path}`);
  }
});

Deno.test("a hub reports each refused operation once, with its reason", async () => {
  await using bus = new MemoryBus();
  const reasons: string[] = [];
  const tokens = { authenticate: () => Promise.resolve(undefined) };
  await using hub = await serveHub(bus, { port: 0, tokens, onRefused: (reason) => reasons.push(reason) });
  for (const { method, path } of await fetchOperations(hub.url)) {
    const response = await fetch(`${hub.url}${path}`, { method });
    const text = (await response.text()).trimEnd();
    assert.deepEqual(reasons.splice(0), response.ok ? [] : [text], `${method} ${path}`);
  }
});

Deno.test("a hub asks for a token where the document says so, before it validates a request", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, tokens: { authenticate: () => Promise.resolve(undefined) } });
  for (const { method, path, security } of await fetchOperations(hub.url)) {
    const response = await fetch(`${hub.url}${path}?due=never`, { method });
    await response.body?.cancel();
    assert.equal(response.status === 401, security.length > 0, `${method} ${path}`);
  }
});

Deno.test("a hub names a parameter that is missing, repeated or invalid", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  for (
    const [method, path, message] of [
      ["GET", "/later/event", "id= is missing; add ?id=ID"],
      ["POST", "/pub/a?due=1m&due=2m", "due= is there more than once; write it once"],
      ["GET", "/work?constructor=1", 'unknown parameter "constructor"; this path has none'],
      ["GET", "/work/g?order=best", 'order= takes oldest or newest, not "best"'],
      ["GET", "/work/g?limit=1e3", 'limit= takes a number of jobs, at least 1, not "1e3"'],
      ["POST", "/work/g/j/retry?lease=1m", 'unknown parameter "lease"; use delay='],
    ]
  ) {
    const response = await fetch(`${hub.url}${path}`, { method });
    assert.deepEqual([response.status, await response.text()], [400, `${message}\n`]);
  }
});

Deno.test("a job is due at a time of RFC 3339, however long its delay is", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  await using jobs = bus.work("g", "a");
  await jobs.ready;
  await bus.publish("a", "");
  await (await jobs.next()).value?.retry({ delayMs: Number.MAX_SAFE_INTEGER });
  const [{ due }] = await (await fetch(`${hub.url}/work/g`)).json();
  assert.equal(due, "9999-12-31T00:00:00.000000000Z");
});
