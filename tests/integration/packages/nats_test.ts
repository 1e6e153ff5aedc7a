/** `nats://` and `tls://` of the npm package in Node and Bun, with the NATS client and without it. */
import assert from "node:assert/strict";
import { certificate, UNKNOWN_ISSUER } from "../../support/certificate.ts";
import { parseExamples } from "../../support/page.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { RUNTIMES } from "../runtimes.ts";
import { installLibrary, readExampleFile, succeed } from "./npm_project.ts";

const PAGE = "docs/node.md";
const INSTALL_COMMAND = parseExamples(PAGE).find(({ code }) => code.includes("@nats-io"))?.code.trim() ?? "";

Deno.test("a program of the npm package uses NATS", async (t) => {
  using directory = temporaryDirectory();
  const project = directory.path;
  await installLibrary(project);
  for (const file of ["machines.ts", "shop.ts"]) {
    Deno.writeTextFileSync(`${project}/${file}`, readExampleFile(`node-service/${file}`));
  }
  Deno.copyFileSync(new URL("nats_service.js", import.meta.url), `${project}/service.js`);
  const [cert, key] = await certificate(project, "nats");
  await using plain = await NatsServer.start({ jetStream: true });
  // By default, the server gives a handshake two seconds, which a busy machine can exceed.
  const startWithTls = (cert: string, key: string) =>
    NatsServer.start({ jetStream: true, config: `tls { cert_file: "${cert}", key_file: "${key}", timeout: 120 }` });
  await using encrypted = await startWithTls(cert, key);
  const subject = "-subj /CN=localhost -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE";
  await succeed(project, `openssl req -x509 -key ${key} -days 2 ${subject} -out name.pem`);
  await using named = await startWithTls(`${project}/name.pem`, key);

  /** Adds a step for each runtime. `run` takes the arguments and the variables of the service. */
  async function stepInEach(name: string, check: (run: (args: string, env?: string) => Promise<string>) => unknown) {
    for (const [runtime, executable] of Object.entries(RUNTIMES)) {
      const run = (args: string, env = "") => succeed(project, `${env} '${executable}' service.js ${args}`);
      await t.step(`${runtime} ${name}`, async () => void await check(run));
    }
  }

  await stepInEach("names the packages to install", async (run) => {
    const error =
      `unsupported cannot open "${plain.url()}": the NATS client is not installed; run ${INSTALL_COMMAND}\n`;
    assert.equal(await run(`tls ${plain.url()}`), error);
  });

  await succeed(project, "npm install @nats-io/nats-core@3.2.0 @nats-io/jetstream@3.2.0");
  await stepInEach("refuses an older client", async (run) => {
    assert.match(
      await run(`tls ${plain.url()}`),
      /^unsupported .* cannot use the installed release .*; run npm install/,
    );
  });

  await succeed(project, INSTALL_COMMAND);
  await stepInEach("runs the shop of the example", async (run) => {
    const output = await run("", `OLLIE_BUS=${plain.url(crypto.randomUUID())}`);
    assert.match(output, /^ollie: there is no bus at .*\ntrue\n1250\ntrue\nred\nred\ntrue\n$/);
  });

  await stepInEach("speaks TLS to a name and to an IP address", async (run) => {
    for (const host of ["localhost", "127.0.0.1"]) {
      assert.equal(await run(`tls tls://${host}:${encrypted.port}/app ${cert}`), "4000000\n");
    }
  });

  await stepInEach("trusts its default certificates beside those of the option ca", async (run) => {
    const output = await run(`tls tls://localhost:${named.port}/app ${cert}`, "NODE_EXTRA_CA_CERTS=name.pem");
    assert.equal(output, "4000000\n");
  });

  await stepInEach("refuses a server that it cannot trust", async (run) => {
    const unknown = `tls://localhost:${encrypted.port}/app`;
    assert.equal(await run(`tls ${unknown}`), `failed cannot connect to ${unknown}: ${UNKNOWN_ISSUER}\n`);
    assert.match(await run(`tls tls://127.0.0.1:${named.port}/app name.pem`), /its certificate is for another host/);
    assert.match(await run(`tls tls://127.0.0.1:${plain.port}/app`), /it does not speak TLS/);
  });

  await stepInEach("reports a refused connection", async (run) => {
    const address = `nats://localhost:${await freePort()}/app`;
    assert.equal(await run(`tls ${address}`), `unavailable cannot connect to ${address}: connection refused\n`);
  });
});
