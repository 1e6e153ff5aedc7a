/** `--ca` and the option `ca`, and the remedies for certificates that cannot be used. */
import assert from "node:assert/strict";
import { connect } from "node:tls";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { exportJWK, generateKeyPair, SignJWT } from "jose";
import { explainCertificateError } from "../../../lib/platform/network/certificates.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { OLLIE, ollie, OLLIE_IN_SHELL, Running, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { check } from "../../slow/cli/commands/hub_check.ts";
import { WebServer } from "../servers/hub/web_server.ts";
import { UNKNOWN_ISSUER } from "../../support/certificate.ts";

/** Makes the certificate of a CA, `ca.pem`, and those of servers, which all have the key `key.pem`. */
async function makeCertificates() {
  const directory = temporaryDirectory();
  const { code, stderr } = await shell(
    `set -e
    for name in ca key other; do openssl ecparam -genkey -name prime256v1 -noout -out $name.key; done
    mv key.key key.pem
    openssl req -x509 -key ca.key -subj /CN=ca -out ca.pem
    openssl req -x509 -key other.key -subj /CN=ca -out older-ca.pem
    openssl req -x509 -newkey rsa:2048 -nodes -keyout rsa.key -subj /CN=ca -out older-rsa-ca.pem
    openssl req -x509 -key key.pem -subj /CN=localhost -addext subjectAltName=DNS:localhost -out own-ca.pem
    openssl req -new -key key.pem -subj /CN=hub -out request.pem
    issue() { openssl x509 -req -in request.pem -CA ca.pem -CAkey ca.key -out $1.pem -days $2 -extfile <(echo $3); }
    issue good 2 subjectAltName=DNS:localhost
    issue expired -1 subjectAltName=DNS:localhost
    issue elsewhere 2 subjectAltName=DNS:hub.example,IP:192.0.2.1
    issue nameless 2 basicConstraints=CA:FALSE`,
    { cwd: directory.path },
  );
  assert.equal(code, 0, stderr);
  const file = (name: string) => `${directory.path}/${name}${name.includes(".") ? "" : ".pem"}`;
  const text = (name: string) => Deno.readTextFileSync(file(name));
  return {
    path: directory.path,
    file,
    text,
    startHub: (name: string, ...args: string[]) =>
      HubProcess.start("--cert", file(name), "--key", file("key"), ...args),
    [Symbol.dispose]: () => directory[Symbol.dispose](),
  };
}

const made = await makeCertificates();
globalThis.addEventListener("unload", () => made[Symbol.dispose]());

/** The certificate of the server, the trusted one, and the explanation. */
const FAULTS: readonly (readonly [server: string, trusted: string, explanation: RegExp])[] = [
  ["good", "own-ca", /its certificate is self-signed, or its issuer is unknown; to trust it, .* --ca FILE/],
  ["good", "older-ca", /its certificate names a trusted issuer, but another key signed it; give/],
  ["good", "older-rsa-ca", /its certificate names a trusted issuer, but another key signed it; give/],
  ["expired", "ca", /its certificate has expired; renew it/],
  ["elsewhere", "ca", /its certificate is for another host \(hub\.example(,| or) 192\.0\.2\.1\); use that name/],
  ["nameless", "ca", /its certificate names no host in subjectAltName; give .* -addext subjectAltName=DNS:HOST/],
  ["own-ca", "own-ca", /its certificate is that of a CA, .* -addext basicConstraints=CA:FALSE -addext subjectAltName=/],
];

Deno.test("a bus with the option ca explains each fault of a hub's certificate", async () => {
  await using memory = await openRawBus("mem:");
  for (const [server, trusted, message] of FAULTS) {
    await using hub = await serveHub(memory, { port: 0, tls: { cert: made.text(server), key: made.text("key") } });
    await using bus = await openRawBus(`wss://localhost:${new URL(hub.url).port}`, { ca: made.text(trusted) });
    await assert.rejects(bus.publish("color", "red"), { name: "BusError", message });
    await assert.rejects(async () => await bus.groups?.list(), { name: "BusError", message });
  }
});

Deno.test("certificateProblem explains the errors of node:tls", async () => {
  // `node:tls` accepts the certificate of a CA, and reports a wrong signature as an unknown issuer.
  for (
    const [server, trusted, message] of FAULTS.filter(([server, trusted]) =>
      server !== "own-ca" && !trusted.startsWith("older-")
    )
  ) {
    const tls = { cert: made.text(server), key: made.text("key") };
    await using web = Deno.serve({ hostname: "127.0.0.1", port: 0, ...tls, onListen() {} }, () => new Response());
    const socket = connect({ host: "localhost", port: web.addr.port, ca: made.text(trusted) });
    const error = await new Promise((resolve) => socket.on("error", resolve).on("secureConnect", resolve));
    socket.destroy();
    assert.match(explainCertificateError(error) ?? `${error}`, message);
  }
});

Deno.test("a Spoke trusts the option ca", async () => {
  await using memory = await openRawBus("mem:");
  await using hub = await serveHub(memory, { port: 0, tls: { cert: made.text("good"), key: made.text("key") } });
  const spoke = new Spoke(`wss://localhost:${new URL(hub.url).port}`, { ca: made.text("ca") });
  await spoke.publish("color", "red").finally(() => spoke.close());
});

Deno.test("openBus refuses an option ca without a usable certificate", async () => {
  const damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
  for (const address of ["wss://hub", "tls://nats/app", "rediss://redis/app"]) {
    await assert.rejects(
      openRawBus(address, { ca: "/etc/ca.pem" }),
      /option ca for .*: it has no certificate in PEM; give/,
    );
    await assert.rejects(openRawBus(address, { ca: damaged }), /: a certificate in it is damaged/);
  }
});

Deno.test("ollie pub refuses a --ca that is a key", async () => {
  const { code, stderr } = await ollie(["pub", "-d", "x", "--ca", "key.pem", "wss://hub"], { cwd: made.path });
  assert.deepEqual([code, stderr], [
    1,
    "ollie pub: cannot use --ca key.pem: it is a private key; give the certificate instead\n",
  ]);
});

Deno.test("a client names the right scheme if it speaks plain text to an untrusted hub with TLS", async () => {
  await using hub = await made.startHub("good");
  await using bus = await openRawBus(`ws://localhost:${hub.port}`);
  await assert.rejects(bus.publish("color", "red"), /: the server there requires TLS; use wss:\/\/localhost:/);
});

Deno.test("ollie link trusts --ca for both buses", async () => {
  await using from = await made.startHub("good", `${made.path}/from`);
  await using to = await made.startHub("good", `${made.path}/to`);
  const ca = ["--ca", made.file("ca")];
  await using _ = await Running.link(...ca, `wss://localhost:${from.port}`, `wss://localhost:${to.port}`);
  await using subscriber = await Running.sub(...ca, "--historic", "--monitor", `wss://localhost:${to.port}`);
  await ollie(["pub", "-d", "red\n", `${made.path}/from`, "color"]);
  assert.equal(await subscriber.stdout.next(), "red");
});

Deno.test("a command of ollie work trusts the --ca of its worker, also in another directory", async () => {
  await using hub = await made.startHub("good", `${made.path}/bus`);
  const { stdout, stderr } = await shell(
    `ollie pub -d red bus color
    ollie work --ca ca.pem --drain -g all -e color wss://localhost:${hub.port} -- \\
      sh -c "cd / && ${OLLIE_IN_SHELL} pub -d done \\$OLLIE_BUS result"
    ollie sub --all -e result bus`,
    { cwd: made.path },
  );
  assert.equal(stdout, "done\n", stderr);
});

Deno.test("a server in its sandbox trusts --ca for its bus", async () => {
  await using back = await made.startHub("good");
  await using front = await HubProcess.start("--ca", made.file("ca"), `wss://localhost:${back.port}`);
  const response = await fetch(`${front.url}/pub/color`, { method: "POST", body: "red" });
  assert.ok(response.ok, await response.text());
});

Deno.test("ollie hub trusts --ca for the URL of --jwks", async () => {
  const { publicKey, privateKey } = await generateKeyPair("ES256");
  const keys = [await exportJWK(publicKey)];
  await using provider = Deno.serve(
    { hostname: "127.0.0.1", port: 0, cert: made.text("good"), key: made.text("key"), onListen() {} },
    () => Response.json({ keys }),
  );
  const token = await new SignJWT({ ollie: "sub=>", sub: "ana", aud: "hub", iss: "login" })
    .setProtectedHeader({ alg: "ES256" }).setExpirationTime("1h").sign(privateKey);
  const statusAt = async ({ url }: HubProcess) => {
    const response = await fetch(`${url}/access`, { headers: { authorization: `Bearer ${token}` } });
    await response.body?.cancel();
    return response.status;
  };
  const host = `localhost:${provider.addr.port}`;
  const jwks = ["--jwks", `https://${host}/`, "--jwt-audience", "hub", "--jwt-issuer", "login"];
  await using trusting = await HubProcess.start(...jwks, "--ca", made.file("ca"));
  await using other = await HubProcess.start(...jwks);
  assert.deepEqual([await statusAt(trusting), await statusAt(other)], [200, 503]);
  assert.equal(
    await other.running.stderr.next(),
    `ollie hub: cannot read the keys of --jwks: cannot connect to ${host}: ${UNKNOWN_ISSUER}`,
  );
});

Deno.test("ollie hub --check needs --ca for a hub whose certificate has a private issuer", async () => {
  await using hub = await made.startHub("good");
  const failure = `ollie hub: cannot check 127.0.0.1:${hub.port}: `;
  assert.deepEqual(await check(`${hub.port}`, {}, "--ca", made.file("ca")), [0, ""]);
  assert.deepEqual(await check(`${hub.port}`, {}, "--cert", made.file("good")), [1, `${failure}${UNKNOWN_ISSUER}\n`]);
  assert.deepEqual(await check(`${hub.port}`), [
    1,
    `${failure}the server there requires TLS; add its --cert, or --ca with the certificate of the issuer\n`,
  ]);
});

Deno.test("serveHub explains a certificate or a key that it cannot use", async () => {
  await using memory = await openRawBus("mem:");
  const faults = [
    ["key", "good", /: the certificate is not PEM, or is swapped with the key; give/],
    ["good", "good", /: the key is not a private key in PEM, or has a password; write/],
    ["good", "other.key", /: the key does not belong to the first certificate; give/],
  ] as const;
  for (const [cert, key, message] of faults) {
    const tls = { cert: made.text(cert), key: made.text(key) };
    await assert.rejects(serveHub(memory, { port: 0, tls }), { name: "BusError", message });
  }
});

Deno.test("a server warns of a --cert that clients will refuse", async () => {
  const warnings = {
    "own-ca": /is the certificate of a CA, .*CA:FALSE -addext subjectAltName=/,
    expired: /has expired, /,
    nameless: /names no host /,
  };
  for (const [name, warning] of Object.entries(warnings)) {
    await using hub = new Running([...OLLIE, "hub", "-l", "0", "--cert", made.file(name), "--key", made.file("key")]);
    assert.match(await hub.stderr.next() ?? "", warning);
  }
});

Deno.test("a client names the right scheme if nginx refuses its plain text at a port for TLS", async () => {
  await using nginx = await WebServer.start("nginx", made.path, [made.file("good"), made.file("key")]);
  await using bus = await openRawBus(`ws://localhost:${nginx.port}`);
  await assert.rejects(bus.publish("color", "red"), /: the server there requires TLS; use wss:\/\/localhost:/);
});
