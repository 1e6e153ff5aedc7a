/** The commands trust the certificates of the system, whose file `$SSL_CERT_FILE` names. */
import assert from "node:assert/strict";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { certificate, UNKNOWN_ISSUER } from "../../support/certificate.ts";
import { OLLIE, ollie, Running, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Returns the words before a command that has these certificates, and only the given settings of Deno. */
function trust(file: string, ...variables: string[]): string[] {
  return ["env", "-u", "DENO_TLS_CA_STORE", "-u", "SSL_CERT_DIR", `SSL_CERT_FILE=${file}`, ...variables];
}

async function startHub() {
  await using resources = new AsyncDisposableStack();
  const { path } = resources.use(temporaryDirectory());
  const [cert, key] = await certificate(path, "hub");
  const bus = `${path}/bus`;
  const { port } = resources.use(await HubProcess.start("--cert", cert, "--key", key, bus));
  return Object.assign(resources.move(), { cert, bus, url: `wss://localhost:${port}` });
}

Deno.test("a command trusts the system's certificates, unless the user has chosen others", async () => {
  await using hub = await startHub();
  const publish = ["pub", "-d", "red", hub.url, "color"];
  const trusting = await ollie(publish, { under: trust(hub.cert) });
  assert.deepEqual([trusting.code, trusting.stderr], [0, ""]);
  const { stderr } = await ollie(publish, { under: trust(hub.cert, "DENO_TLS_CA_STORE=mozilla") });
  assert(stderr.includes(UNKNOWN_ISSUER), stderr);
});

Deno.test("a server in its sandbox trusts the system's certificates", async () => {
  await using hub = await startHub();
  await using front = new Running([...trust(hub.cert), ...OLLIE, "serve9p", "--listen", "0", hub.url]);
  await succeed("pub", "-d", "red", await front.listening(), "color");
  assert.equal(await succeed("sub", hub.bus), "red");
});

Deno.test("a job gets only the user's own choice of certificates", async () => {
  await using hub = await startHub();
  await succeed("pub", "-d", "red", hub.bus, "color");
  for (const [group, variables] of [["unset", []], ["system", ["DENO_TLS_CA_STORE=system"]]] as const) {
    const work = ["work", "-g", group, "--drain", hub.url, "--", "sh", "-c", 'echo "${DENO_TLS_CA_STORE-unset}"'];
    assert.equal((await ollie(work, { under: trust(hub.cert, ...variables) })).stdout, `${group}\n`);
  }
});

Deno.test("a missing file of the system's certificates stops only connections with TLS", async () => {
  await using hub = await startHub();
  await using plain = await HubProcess.start();
  const under = trust(`${hub.cert}.missing`);
  assert.equal((await ollie(["pub", "-d", "red", `ws://127.0.0.1:${plain.port}`, "color"], { under })).code, 0);
  for (const args of [["pub", "-d", "red"], ["pub", "-l"], ["pub", "-d", "red", "--ca", hub.cert], ["clients"]]) {
    const { stderr } = await ollie([...args, hub.url], { under, stdin: "red\n" });
    assert.match(stderr, /the system's certificates cannot be read \(.*\); correct or unset SSL_CERT_FILE/, `${args}`);
  }
});

Deno.test("an empty name of the system's certificates counts as none", async () => {
  await using hub = await startHub();
  const { code, stderr } = await ollie(["pub", "-d", "red", "--ca", hub.cert, hub.url, "color"], { under: trust("") });
  assert.deepEqual([code, stderr], [0, ""]);
});
