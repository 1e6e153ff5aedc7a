/// <reference lib="dom" />
/** An `EventSource` closes for good at any status but 200, so no temporary failure may reach it as one. */
import assert from "node:assert/strict";
import type { Browser } from "playwright-core";
import { createHubHandler, serveHub } from "../../../lib/servers/hub/mod.ts";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { WebServer } from "../servers/hub/web_server.ts";
import { until } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser } from "./browser.ts";

/** nginx would derive a content type from the end of this topic. */
const TOPIC = "page.html";

const LOCAL = { hostname: "127.0.0.1", port: 0, onListen() {} };

/** Serves an empty page. Its origin differs from the hub's, so each response needs the headers of CORS. */
function serveSite() {
  const server = Deno.serve(LOCAL, () => new Response(""));
  return Object.assign(server, { origin: `http://127.0.0.1:${server.addr.port}` });
}

/** Opens an `EventSource` in a page. Each wait fails as soon as the browser gives up. */
async function openEventSource(browser: Browser, origin: string, hubUrl: string) {
  const page = await browser.newPage();
  await page.goto(origin);
  const handle = await page.evaluateHandle((url) => {
    const source = new EventSource(url, { withCredentials: true });
    const state = { payloads: new Array<string>(), errors: 0, isClosed: false };
    source.onmessage = ({ data }) => state.payloads.push(JSON.parse(data).payload);
    source.onerror = () => {
      state.errors++;
      state.isClosed = source.readyState === source.CLOSED;
    };
    return state;
  }, `${hubUrl}/sub/${TOPIC}?replay=latest`);
  const readState = async () => {
    const state = await handle.jsonValue();
    assert(!state.isClosed, "the EventSource has closed for good");
    return state;
  };
  return {
    async awaitErrors(count: number) {
      const { errors } = await readState();
      await until("failed attempts", async () => (await readState()).errors >= errors + count);
    },
    async awaitPayloads(...expected: string[]) {
      await until("the last event", async () => (await readState()).payloads.at(-1) === expected.at(-1));
      assert.deepEqual((await readState()).payloads, expected);
    },
  };
}

for (const name of ["nginx", "caddy", "haproxy"] as const) {
  Deno.test(`an EventSource behind ${name} resumes after the hub was down`, async () => {
    using directory = temporaryDirectory();
    await using proxy = await WebServer.start(name, directory.path);
    const url = `http://127.0.0.1:${proxy.port}${name === "haproxy" ? "" : "/ollie"}`;
    await using site = serveSite();
    await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`);
    const options = {
      port: proxy.hubPort,
      allowedOrigins: [site.origin],
      trustedProxies: ["127.0.0.1"],
      anonymous: true,
    };
    await using hub = await serveHub(bus, options);
    await using browser = await startBrowser();
    await bus.publish(TOPIC, "a");
    const source = await openEventSource(browser, site.origin, url);
    await source.awaitPayloads("a");

    await hub.close();
    for (const payload of ["b", "c"]) await bus.publish(TOPIC, payload);
    await source.awaitErrors(3);
    // Other clients still see the failure. Above all, a publisher must not take it for success.
    for (const init of [{}, { method: "POST", headers: { accept: "text/event-stream" } }]) {
      const { status, body } = await fetch(`${url}/pub/${TOPIC}`, init);
      await body?.cancel();
      assert.equal(status, name === "haproxy" ? 503 : 502);
    }
    await using _ = await serveHub(bus, options);
    await source.awaitPayloads("a", "b", "c");
  });
}

for (const fault of ["is closing", "is full", "has lost its bus"]) {
  Deno.test(`an EventSource resumes after it has reached a hub that ${fault}`, async () => {
    using directory = temporaryDirectory();
    await using site = serveSite();
    const options = { anonymous: true, allowedOrigins: [site.origin] } as const;
    await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`);
    await using upstream = await serveHub(bus, { port: 0 });
    await using remoteBus = await openRawBus(upstream.url.replace("http", "ws"));
    await using first = await createHubHandler(bus, options);
    await using faulty = await createHubHandler(remoteBus, { ...options, maxConnections: fault === "is full" ? 0 : 1 });
    await using last = await createHubHandler(bus, options);
    if (fault === "is closing") await faulty.close();
    if (fault === "has lost its bus") await upstream.close();
    let current = first;
    await using server = Deno.serve(LOCAL, (request, info) => current(request, info));
    await using browser = await startBrowser();
    await bus.publish(TOPIC, "a");
    const source = await openEventSource(browser, site.origin, `http://127.0.0.1:${server.addr.port}`);
    await source.awaitPayloads("a");

    current = faulty;
    await first.close();
    for (const payload of ["b", "c"]) await bus.publish(TOPIC, payload);
    await source.awaitErrors(2);
    current = last;
    await source.awaitPayloads("a", "b", "c");
  });
}

Deno.test("an EventSource retries while a hub accepts no further TCP connection", async () => {
  using directory = temporaryDirectory();
  await using site = serveSite();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`);
  const options = { port: 0, transport: "ws", maxTcpConnections: 1, allowedOrigins: [site.origin] } as const;
  await using hub = await serveHub(bus, options);
  await bus.publish(TOPIC, "a");
  const other = await fetch(`${hub.url}/sub/other`);
  await using browser = await startBrowser();
  const source = await openEventSource(browser, site.origin, hub.url);
  await source.awaitErrors(1);
  await other.body?.cancel();
  await source.awaitPayloads("a");
});
