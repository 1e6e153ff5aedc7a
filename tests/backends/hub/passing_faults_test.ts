/** Clients whose hub is hidden for a while by a proxy or a portal, and clients that the hub itself refuses. */
import assert from "node:assert/strict";
import { HubClient } from "../../../lib/backends/hub/hub_client.ts";
import { toTransport, type Transport } from "../../../lib/backends/hub/transport.ts";
import { HubBus, MemoryBus } from "../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { openBus } from "../../../mod.ts";
import { captureConsole } from "../../support/console.ts";
import { until, within } from "../../support/deadline.ts";
import { startTcpProxy } from "../../support/tcp_proxy.ts";

/** Starts a hub behind a proxy. The proxy's fault is a status with which it answers, or a change of each request. */
async function startProxiedHub() {
  const resources = new AsyncDisposableStack();
  const store = resources.use(new MemoryBus());
  const hub = resources.use(await serveHub(store, { port: 0, tokens: await Tokens.parse("s3cret ana all\n") }));
  let fault: number | ((request: string) => string) | undefined;
  const proxy = resources.use(
    await startTcpProxy(Number(new URL(hub.url).port), (client, server) => {
      server.pipe(client);
      client.on("data", (bytes) => {
        if (typeof fault !== "number") server.write(fault?.(String(bytes)) ?? bytes);
        else client.end(`HTTP/1.1 ${fault} Portal\r\nconnection: close\r\ncontent-length: 0\r\n\r\n`);
      });
    }),
  );
  function setFault(next: typeof fault): void {
    fault = next;
    if (next !== undefined) proxy.closeConnections();
  }
  return Object.assign(resources, { url: `ws://127.0.0.1:${proxy.port}/`, setFault });
}

/** Returns a transport whose failed handshakes have no status, as in Node and in browsers. */
function hideStatus(transport: Transport): Transport {
  async function connect() {
    const socket = await transport.connect();
    const listen = socket.addEventListener.bind(socket);
    socket.addEventListener = (type, listener) => listen(type, (event) => listener(type === "error" ? {} : event));
    return socket;
  }
  return { ...transport, connect };
}

const token = "s3cret";
const timing = { retryMs: 5, maxRetryMs: 20, quietMs: 0 };

for (const [kind, adapt] of [["reports", (transport: Transport) => transport], ["hides", hideStatus]] as const) {
  Deno.test(`a client warns of a proxy's answer and reconnects, if its socket ${kind} the status`, async () => {
    await using hub = await startProxiedHub();
    const warnings: string[] = [];
    const client = new HubClient(adapt(toTransport(hub.url, { token })), {
      timing,
      warn: (text) => warnings.push(text),
    });
    hub.defer(() => client.close());
    await client.waitUntilOpen();
    for (const status of [401, 403, 407, 302, 200, 511]) {
      hub.setFault(status);
      await until(`warnings of ${status}`, () => warnings.length > 2 || client.failure !== undefined);
      hub.setFault(undefined);
      await within(client.waitUntilOpen(), "the next connection");
      assert.doesNotMatch(warnings.splice(0).join(), /token|origin/);
    }
  });

  Deno.test(`a client ends at the hub's own refusal, if its socket ${kind} the status`, async () => {
    for (const [text, reason] of [[token, /does not accept the token/], ["127.0.0.1", /--allow-origin/]] as const) {
      await using hub = await startProxiedHub();
      const client = new HubClient(adapt(toTransport(hub.url, { token })), { timing });
      hub.defer(() => client.close());
      await client.waitUntilOpen();
      hub.setFault((request) => request.replaceAll(text, "other"));
      await within(client.closed, "the client's end");
      await assert.rejects(client.waitUntilOpen(), { code: "forbidden", message: reason });
    }
  });

  Deno.test(`a first connection names the proxy that denies it, if its socket ${kind} the status`, async () => {
    await using hub = await startProxiedHub();
    for (const status of [401, 403, 407]) {
      hub.setFault(status);
      await using bus = new HubBus(adapt(toTransport(hub.url, {})));
      const message = new RegExp(`: a proxy or another server answers in place of the hub \\(${status}\\)`);
      await assert.rejects(bus.publish("n", "x"), { message });
      await assert.rejects(bus.groups.list(), { code: "unavailable", message });
    }
  });
}

for (const fault of ["a proxy", "the token function"]) {
  Deno.test(`a worker and a publisher outlast a fault of ${fault}, with one warning`, async () => {
    await using hub = await startProxiedHub();
    const warnings: string[] = [];
    let hasToken = true;
    await using bus = await openBus(hub.url, {
      token: () => hasToken ? token : Promise.reject(new Error("no DNS")),
      log: (message) => warnings.push(message),
    });
    const handled = Promise.withResolvers<string>();
    await bus.work("g", "n", (job) => handled.resolve(job.text())).ready;
    await bus.publish("other", "x");
    hasToken = fault === "a proxy";
    hub.setFault(403);
    await until("the warning", () => warnings.length > 0);
    const published = bus.publish("n", "later");
    hub.setFault(undefined);
    await published;
    assert.equal(await within(handled.promise, "the job"), "later");
    assert.match(warnings.join("\n"), new RegExp(`^.*${fault}.*; trying again$`));
  });
}

Deno.test("the worker of a Spoke warns of a proxy's answer", async () => {
  using log = captureConsole("error");
  await using hub = await startProxiedHub();
  await using spoke = new Spoke(hub.url, { token });
  await spoke.work("g", "n", () => {}).ready;
  hub.setFault(403);
  await until("the warning", () => log.messages.some((message) => /a proxy .*; trying again$/.test(message)));
});
