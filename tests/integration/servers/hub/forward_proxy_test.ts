/** The clients of a hub behind the proxy that the environment names: tinyproxy, microsocks, or none that answers. */
import assert from "node:assert/strict";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { until } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running, shell } from "../../../support/ollie.ts";
import { freePort, isPortListening } from "../../../support/ports.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { certificate } from "../../../support/certificate.ts";

/** Linux connects to this machine at this address, but the rule for proxies takes it for another machine. */
const HOST = "0.0.0.0";

const DEAD = "http://ana:hush@127.0.0.1:1";

const DEAD_REASON = "the proxy http://127.0.0.1:1 of ALL_PROXY does not answer (connection refused); " +
  `correct ALL_PROXY, or add ${HOST} to NO_PROXY`;

/** A hub with one event, and the programs around it. They are killed at the end of the block. */
async function startHub(scheme: "ws" | "wss") {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  const [cert, key] = await certificate(path, "hub");
  const port = await freePort();
  const origin = `${scheme.replace("ws", "http")}://${HOST}:${port}`;
  const tls = scheme === "wss" ? ["--cert", cert, "--key", key] : [];
  stack.use(await HubProcess.start("--listen", `${port}`, "--allow-origin", origin, ...tls, `${path}/bus`));
  await ollie(["pub", "-d", "red", `${path}/bus`, "color"]);
  const held = stack.move();

  async function startProxy(command: (port: number) => string[]): Promise<string> {
    const port = await freePort();
    held.use(new Running(command(port)));
    await until("the proxy", () => isPortListening(port));
    return `127.0.0.1:${port}`;
  }

  return {
    path,
    url: `${scheme}://${HOST}:${port}/`,
    trust: { OLLIE_CA: cert },
    tinyproxy: (settings = "") =>
      startProxy((port) => {
        Deno.writeTextFileSync(`${path}/proxy.conf`, `Port ${port}\nListen 127.0.0.1\nLogLevel Error\n${settings}\n`);
        return ["tinyproxy", "-d", "-c", `${path}/proxy.conf`];
      }),
    microsocks: () => startProxy((port) => ["microsocks", "-i", "127.0.0.1", "-p", `${port}`, "-u", "ana", "-P", "p@"]),
    [Symbol.asyncDispose]: () => held.disposeAsync(),
  };
}

/** A command line for each way to a hub: a WebSocket, HTTP, both, and a WebSocket in the sandbox. */
function commandsFor(url: string): string[][] {
  return [
    ["pub", "-d", "green", url, "color"],
    ["events", url],
    ["jobs", url],
    ["later", url],
    ["clients", url],
    ["doctor", url],
    ["work", "--drain", "-g", "all", url, "--", "true"],
  ];
}

for (const scheme of ["ws", "wss"] as const) {
  Deno.test(`each subcommand reaches ${scheme}:// through a proxy with a login`, async () => {
    await using hub = await startHub(scheme);
    const variable = scheme === "ws" ? "http_proxy" : "HTTPS_PROXY";
    const env = { ...hub.trust, ALL_PROXY: DEAD, [variable]: `ana:hush@${await hub.tinyproxy("BasicAuth ana hush")}` };
    for (const args of commandsFor(hub.url)) {
      const { code, stdout, stderr } = await ollie(args, { env });
      assert.equal(code, 0, `${args[0]}: ${stdout}${stderr}`);
    }
    assert.equal((await ollie(["sub", "--all", `${hub.path}/bus`])).stdout, "red\ngreen\n");
  });

  Deno.test(`ollie pub reaches ${scheme}:// through SOCKS`, async () => {
    await using hub = await startHub(scheme);
    const proxy = await hub.microsocks();
    const publish = (password: string) =>
      ollie(["pub", "-d", "x", hub.url], { env: { ...hub.trust, all_proxy: `socks5h://ana:${password}@${proxy}` } });
    assert.equal((await publish("p%40")).stderr, "");
    assert.match((await publish("wrong")).stderr, /: the proxy socks5h:\S+ of all_proxy requires a login/);
  });
}

Deno.test("each subcommand names a proxy that does not answer, without its login", async () => {
  await using hub = await startHub("ws");
  for (const args of commandsFor(hub.url)) {
    const { code, stdout, stderr } = await ollie(args, { env: { ALL_PROXY: DEAD } });
    const reason = args[0] === "doctor" ? DEAD_REASON.replace(";", ":") : DEAD_REASON;
    assert.deepEqual([code, `${stdout}${stderr}`.slice(-reason.length - 1)], [1, `${reason}\n`], args[0]);
  }
});

Deno.test("each subcommand reaches this machine without the proxy", async () => {
  await using hub = await startHub("wss");
  for (const args of commandsFor(hub.url.replace(HOST, "127.0.0.1"))) {
    const { code, stderr } = await ollie(args, { env: { ...hub.trust, HTTPS_PROXY: DEAD } });
    assert.equal(code, 0, `${args[0]}: ${stderr}`);
  }
});

Deno.test("ollie work uses NO_PROXY with a port, and passes it to its command unchanged", async () => {
  await using hub = await startHub("ws");
  const { host } = new URL(hub.url);
  const { stdout, stderr } = await shell(
    `ollie work --drain -g all ${hub.url} -- sh -c 'echo "$NO_PROXY" > seen'; cat seen`,
    { env: { HTTP_PROXY: DEAD, NO_PROXY: host }, cwd: hub.path },
  );
  assert.equal(stdout, `${host}\n`, stderr);
});

Deno.test("ollie pub reports why a proxy refuses it", async () => {
  await using hub = await startHub("ws");
  const captureError = async (proxy: string, url = hub.url) =>
    (await ollie(["pub", "-d", "x", url], { env: { HTTP_PROXY: proxy } })).stderr;
  const closed = await hub.tinyproxy("BasicAuth ana hush");
  assert.match(await captureError(closed), /: the proxy http:\S+ of HTTP_PROXY requires a login/);
  assert.match(
    await captureError(`ana:hush@${closed}`, `ws://${HOST}:${await freePort()}`),
    /PROXY does not connect to 0\.0\.0\.0:\d+ \(500\)/,
  );
  assert.match(
    await captureError(await hub.tinyproxy("ConnectPort 443")),
    /PROXY does not connect to 0\.0\.0\.0:\d+ \(403\)/,
  );
  assert.match(await captureError("socks4://ana:hush@proxy"), /\/: HTTP_PROXY is not the URL of a proxy; write/);
});

Deno.test("a server in its sandbox reaches its bus through the proxy", async () => {
  await using hub = await startHub("ws");
  const port = await freePort();
  await using server = new Running(
    ["env", `HTTP_PROXY=${await hub.tinyproxy()}`, ...OLLIE, "hub", "--listen", `${port}`, hub.url],
  );
  await server.listening();
  assert.equal(await (await fetch(`http://127.0.0.1:${port}/last/color`)).text(), "red");
});

Deno.test("ollie hub names the proxy through which it cannot read --jwks", async () => {
  const port = await freePort();
  const keys = ["--jwks", `https://${HOST}:8443/keys?secret`, "--jwt-audience", "hub", "--jwt-issuer", "login"];
  await using hub = new Running(["env", `ALL_PROXY=${DEAD}`, ...OLLIE, "hub", "--listen", `${port}`, ...keys]);
  await hub.listening();
  const token = `${btoa('{"alg":"ES256"}')}.e30.AA`;
  await (await fetch(`http://127.0.0.1:${port}/access`, { headers: { authorization: `Bearer ${token}` } })).text();
  assert.equal(
    await hub.stderr.next(),
    `ollie hub: cannot read the keys of --jwks: cannot connect to ${HOST}:8443: ${DEAD_REASON}`,
  );
});

Deno.test("a program reaches this machine without the proxy, and keeps its environment", async () => {
  await using hub = await startHub("ws");
  const program = `import { openBus } from "${import.meta.resolve("../../../../mod.ts")}";
    await using bus = await openBus("${hub.url.replace(HOST, "localhost")}");
    await bus.publish("color", "green");
    console.log(Deno.env.get("NO_PROXY"));`;
  const env = { HTTP_PROXY: DEAD, NO_PROXY: "example.com" };
  const { stdout, stderr } = await shell(`'${Deno.execPath()}' run --quiet --allow-all -`, { stdin: program, env });
  assert.equal(stdout, "example.com\n", stderr);
});

Deno.test("a program that may not read the environment does not blame a hub for the proxy", async () => {
  await using hub = await startHub("ws");
  const program = `import { openBus } from "${import.meta.resolve("../../../../mod.ts")}";
    await (await openBus("${hub.url}")).publish("color", "green");`;
  const options = { stdin: program, env: { HTTP_PROXY: DEAD } };
  const { stderr } = await shell(`'${Deno.execPath()}' run --quiet --allow-net -`, options);
  assert.match(stderr, /: no answer comes from the server, or from the proxy if a variable such as HTTP_PROXY is set/);
});
