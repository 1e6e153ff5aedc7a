/// <reference lib="dom" />
/** A hub behind a real nginx, Caddy and HAProxy, with the configurations of the guides. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { until } from "../../../support/deadline.ts";
import { ollie, Running, shell } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { connected, startBrowser, Tabs } from "../../browser/browser.ts";
import { says, tailIs } from "../../browser/page_parts.ts";
import { certificate } from "../../../support/certificate.ts";
import { WebServer, type WebServerName } from "./web_server.ts";

/** Reads a stream until it has a text. */
async function readUntil(response: Response, text: string): Promise<void> {
  assert.equal(response.status, 200);
  let read = "";
  for await (const part of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    read += part;
    if (read.includes(text)) return;
  }
  assert.fail(`the stream ended after ${read}`);
}

const TRUST = ["--trust-proxy", "127.0.0.1"];

/** Topics that a proxy changes or misroutes if it decodes, cleans or interprets a path. */
const TOPICS = [
  "page.crawled:https://example.org/a",
  "built:./src/./main.css",
  "dir://a///b/",
  "pr:team/app#12?a=b&c",
  "escaped:%2F%25%20%zz",
  "sum:1+1;a=2",
  "text:é°✓😀",
  "variable:$uri{http.request.host}\\",
  "nested:/ollie/pub/a",
];

/** Returns a topic as a path: encoded, and with plain slashes and reserved characters where a URL can have them. */
function toPaths(topic: string): string[] {
  const plain = encodeURI(topic).replace(/[#?]|\/$/g, encodeURIComponent);
  return [encodeURIComponent(topic), ...plain.includes("/./") ? [] : [plain]];
}

const PREFIXES = { nginx: "/ollie", caddy: "/ollie", haproxy: "", "nginx for a cluster": "" };

for (const name of ["nginx", "caddy", "haproxy", "nginx for a cluster"] as const) {
  Deno.test(`a topic arrives as it was sent behind ${name}, in a path and in a query`, async () => {
    using directory = temporaryDirectory();
    await using server = await WebServer.start(name, directory.path);
    await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`);
    await using _ = await serveHub(bus, { port: server.hubPort, anonymous: true, trustedProxies: ["127.0.0.1"] });
    const url = `http://127.0.0.1:${server.port}${PREFIXES[name]}`;
    // HAProxy may have checked the hub before that listened.
    await until("the hub", () => fetch(`${url}/readyz`).then(async (response) => (await response.text(), response.ok)));
    async function request(method: string, path: string, body?: string, headers?: HeadersInit): Promise<string> {
      const response = await fetch(url + path, { method, body, headers });
      const text = await response.text();
      assert(response.ok, `${method} ${path}: ${response.status} ${text}`);
      return text;
    }

    for (const topic of TOPICS) {
      const query = encodeURIComponent(topic);
      for (const path of toPaths(topic)) {
        const { id } = JSON.parse(await request("POST", `/pub/${path}`, path));
        const stored = await Array.fromAsync(bus.subscribe(">", { from: "start", until: "now" }));
        assert.deepEqual([stored.at(-1)?.id, stored.at(-1)?.topic], [id, topic], path);
        assert.equal(await request("GET", `/last/${path}`), path);
        for (const route of [`/sub/${path}?`, `/sub?topic=${query}&`]) {
          assert.equal(JSON.parse(await request("GET", `${route}replay=latest&until=now&format=ndjson`)).id, id, route);
        }
        assert((await request("GET", `/history/${path}`)).includes(JSON.stringify(topic)), path);
        await request("POST", `/pub/${path}?due=1h`, path, { "idempotency-key": "a//b" });
        await request("DELETE", `/later?topic=${query}&key=a//b`);
      }
    }
  });
}

for (const name of ["nginx", "caddy"] as const) testBehind(name);

function testBehind(name: WebServerName): void {
  Deno.test(`${name} sends an odd spelling of the hub's path to no other server, and publishes nothing`, async () => {
    using directory = temporaryDirectory();
    await using server = await WebServer.start(name, directory.path);
    await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`);
    await using _ = await serveHub(bus, { port: server.hubPort, anonymous: true, trustedProxies: ["127.0.0.1"] });
    const paths = [
      "//ollie/pub/a",
      "/x/../ollie/pub/a",
      "/ollie%2Fpub/a",
      "/ollie/../ollie/pub/a",
      // After the port in `proxy_pass`, these would change the port or the host.
      "/ollie0/../ollie/pub/a",
      "/ollie@127.0.0.1:1/../ollie/pub/a",
      "/%6Fllie/pub/a",
    ];
    for (const path of paths) {
      const target = `http://127.0.0.1:${server.port}${path}`;
      const { stdout } = await shell(`curl -s --path-as-is -o /dev/null -w '%{http_code}' -d x '${target}'`);
      assert.match(stdout, /^40[04]$/, path);
    }
    assert.deepEqual(await Array.fromAsync(bus.subscribe(">", { from: "start", until: "now" })), []);
  });

  Deno.test(`programs publish, subscribe and work at a hub under a path of ${name}`, async () => {
    using directory = temporaryDirectory();
    await using server = await WebServer.start(name, directory.path);
    const bus = `ws://127.0.0.1:${server.port}/ollie/`;
    const url = bus.replace("ws:", "http:");
    const away = await ollie(["pub", "-d", "red", bus, "color"]);
    assert.match(away.stderr, /: the proxy there gets no answer from the hub; start the hub \(502\)\n$/);

    await using _ = await HubProcess.start(
      "--listen",
      `${server.hubPort}`,
      ...TRUST,
      "--anonymous",
      `${directory.path}/bus`,
    );
    const checked = await ollie(["doctor", bus]);
    assert.deepEqual([checked.code, checked.stderr], [0, ""], checked.stdout);
    const noSlash = await ollie(["pub", "-d", "red", bus.slice(0, -1), "color"]);
    assert.match(
      noSlash.stderr,
      /redirects to another address \(status 30[12]\); check that the hub's path ends with a \/\n$/,
    );

    await using sub = await Running.sub("-m", "-f", "text", "-e", "color.>", bus);
    const streams = await Promise.all(
      ["sub/%3E", "sub/color.*?format=ndjson"].map((path) => fetch(url + path)),
    );
    const poll = fetch(`${url}last/color.%C3%A9%25`, { headers: { prefer: "wait=300" } });
    const job = fetch(`${url}work/paint?filter=color.*&wait=300&from=start`, { method: "POST" });
    assert.equal((await ollie(["pub", "-d", "red", bus, "color.é%"])).code, 0);
    assert.equal(await sub.stdout.next(), "color.é% red");
    for (const stream of streams) await readUntil(stream, '"red"');
    assert.equal(await (await poll).text(), "red");
    const { headers, body } = await job;
    await body?.cancel();
    const done = await fetch(`${url}work/paint/${headers.get("ollie-job")}`, { method: "DELETE" });
    assert.equal((await done.text(), done.status), 204);

    const payload = "x".repeat(1024 * 1024);
    const published = await fetch(`${url}pub/color.long`, { method: "POST", body: payload });
    assert.equal((await published.text(), published.status), 200);
    assert.equal(await sub.stdout.next(), `color.long ${payload}`);
  });

  Deno.test(`the dashboard logs in under a path of ${name}, with TLS, and only there`, async () => {
    using directory = temporaryDirectory();
    await using server = await WebServer.start(name, directory.path, await certificate(directory.path, "site"));
    const site = `https://example.org:${server.port}`;
    const tokens = `${directory.path}/tokens`;
    Deno.writeTextFileSync(tokens, "s3cret ana all\n");
    const options = ["--tokens", tokens, "--allow-origin", site, ...TRUST];
    await using _ = await HubProcess.start("--listen", `${server.hubPort}`, ...options, `${directory.path}/bus`);
    const browser = await startBrowser(
      "--host-resolver-rules=MAP example.org 127.0.0.1",
      "--ignore-certificate-errors",
    );
    await using stack = new AsyncDisposableStack();
    stack.defer(() => browser.close());
    await using tabs = await Tabs.of(browser, `${site}/ollie/`);
    const page = await tabs.open();
    await says(page, "#token-reason", "This hub requires authentication. Enter your token.");
    await page.getByLabel("Token", { exact: true }).fill("s3cret");
    await page.getByLabel("Token", { exact: true }).press("Enter");
    await connected(page);
    await page.locator("#publish-topic").fill("color");
    await page.locator("#publish-payload").fill("red");
    await page.locator("#publish-button").click();
    await tailIs(page, ["color red"]);
    const title = await page.evaluate(async () => {
      const events = new EventSource("sub/color?replay=latest");
      const { data } = await new Promise<MessageEvent<string>>((resolve) => events.onmessage = resolve);
      events.close();
      return JSON.parse(data).payload;
    });
    assert.equal(title, "red");
    const [cookie, ...others] = await page.context().cookies();
    assert.deepEqual(others, []);
    assert.deepEqual([cookie.path, cookie.secure, cookie.httpOnly], ["/ollie", true, true]);
  });

  Deno.test(`a hub takes the address of a client from ${name}, and not from the client`, async () => {
    using directory = temporaryDirectory();
    await using server = await WebServer.start(name, directory.path);
    const options = ["--listen", `${server.hubPort}`, ...TRUST, "--anonymous"];
    await using hub = await HubProcess.start(...options, `${directory.path}/bus`);
    // The web server calls the hub from 127.0.0.1, so the client needs another address.
    using client = Deno.createHttpClient({ localAddress: "127.0.0.2" });
    for (const url of [`http://127.0.0.1:${server.port}/ollie`, hub.url]) {
      const stream = await fetch(`${url}/sub/color`, { client, headers: { "x-forwarded-for": "192.0.2.7" } });
      const { stdout } = await ollie(["clients", hub.url.replace("http:", "ws:")]);
      assert.match(stdout, /^http-\d+\thttp\t\t127\.0\.0\.2\t[^\n]*\n$/);
      await stream.body?.cancel();
      await hub.untilMetric("streams", 0);
    }
  });
}
