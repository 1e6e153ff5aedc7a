/** The rule for proxies. `tests/integration/servers/hub/forward_proxy_test.ts` runs the subcommands through real ones. */
import assert from "node:assert/strict";
import { parseUrlCredentials, type ProxyVariables, selectProxy } from "../../../lib/platform/network/proxy.ts";

function variableFor(url: string, variables: ProxyVariables): string | undefined {
  return selectProxy(new URL(url), variables)?.variable;
}

Deno.test("selectProxy prefers the variable of the scheme to ALL_PROXY, and capitals to small letters", () => {
  const orders = [
    [["ws://hub", "http://hub"], ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"], "HTTPS_PROXY"],
    [["wss://hub", "https://hub"], ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"], "HTTP_PROXY"],
  ] as const;
  for (const [urls, order, other] of orders) {
    for (let first = 0; first <= order.length; first++) {
      const variables = Object.fromEntries([...order.slice(first), other].map((name) => [name, "proxy:3128"]));
      for (const url of urls) assert.equal(variableFor(url, variables), order.at(first));
    }
  }
});

Deno.test("selectProxy returns no proxy for this machine", () => {
  for (const host of ["localhost", "hub.localhost", "127.0.0.1", "127.8.9.10", "[::1]"]) {
    assert.equal(variableFor(`wss://${host}:8080`, { ALL_PROXY: "proxy" }), undefined, host);
  }
});

Deno.test("selectProxy returns no proxy for the hosts of NO_PROXY", () => {
  const cases: readonly (readonly [entries: string, exempt: readonly string[], proxied: readonly string[]])[] = [
    ["*", ["hub", "10.0.0.1"], []],
    ["a.org, Example.COM", ["example.com", "hub.example.com", "example.com."], ["myexample.com", "com"]],
    [".example.com", ["example.com", "hub.example.com"], ["myexample.com"]],
    ["*.example.com", ["hub.example.com"], ["example.org"]],
    ["hub:80,other:81", ["hub", "other:81"], ["hub:81", "other"]],
    ["10.0.0.0/8 192.0.2.1", ["10.9.8.7", "192.0.2.1:8080"], ["11.0.0.1", "192.0.2.10"]],
    ["fd00::/8,[2001:db8::1]:81,2001:db8::2", ["[fd00::5]", "[2001:db8::1]:81", "[2001:db8::2]"], ["[2001:db8::1]"]],
    [",", [], ["hub", "hub."]],
  ];
  for (const [entries, exempt, proxied] of cases) {
    for (const name of ["NO_PROXY", "no_proxy"]) {
      const isProxied = (host: string) => variableFor(`ws://${host}`, { ALL_PROXY: "proxy", [name]: entries });
      assert.deepEqual([...exempt, ...proxied].filter(isProxied), proxied, entries);
    }
  }
});

Deno.test("selectProxy ignores HTTP_PROXY in a CGI script", () => {
  assert.equal(variableFor("ws://hub", { REQUEST_METHOD: "GET", HTTP_PROXY: "visitor" }), undefined);
  assert.equal(variableFor("ws://hub", { REQUEST_METHOD: "GET", http_proxy: "proxy" }), "http_proxy");
});

Deno.test("the name of a proxy has no part of its login", () => {
  const names = {
    "ana:hush@proxy:3128": "the proxy http://proxy:3128 of ALL_PROXY",
    "https://hush@proxy/": "the proxy https://proxy of ALL_PROXY",
    "socks5://ana:hush@proxy": "the proxy socks5://proxy:1080 of ALL_PROXY",
    "http://ana:12/hush@proxy": "the proxy of ALL_PROXY",
    "ftp://ana:hush@proxy": "the proxy of ALL_PROXY",
  };
  for (const [value, name] of Object.entries(names)) {
    assert.equal(selectProxy(new URL("ws://hub"), { ALL_PROXY: value })?.name, name);
  }
});

Deno.test("parseUrlCredentials decodes a login, and keeps a % that encodes nothing", () => {
  assert.deepEqual(parseUrlCredentials(new URL("http://a%40b:100%@proxy")), { username: "a@b", password: "100%" });
  assert.deepEqual(parseUrlCredentials(new URL("http://ana:50%def@proxy")), { username: "ana", password: "50%def" });
});
