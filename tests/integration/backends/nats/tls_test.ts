/** TLS with the servers that begin with the handshake, and with the nodes that a cluster announces. */
import assert from "node:assert/strict";
import { parseNatsAddress } from "../../../../lib/backends/nats/address.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { ServerConnection } from "../../../../lib/backends/nats/server_connection.ts";
import { certificate } from "../../../support/certificate.ts";
import { until } from "../../../support/deadline.ts";
import { freePort } from "../../../support/ports.ts";
import { startTcpProxy } from "../../../support/tcp_proxy.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "./nats_server.ts";

/** Returns a new certificate, and the configuration of a server that has it. */
async function configureTls(directory: string, names: string, settings = "timeout: 120") {
  const [cert, key] = await certificate(directory, crypto.randomUUID(), names);
  return { ca: Deno.readTextFileSync(cert), config: `tls { cert_file: "${cert}", key_file: "${key}", ${settings} }` };
}

async function publish(address: string, ca?: string): Promise<void> {
  await using bus = new NatsBus(address, { ca });
  await bus.publish("color", "red");
}

Deno.test("tls:// connects to a server with handshake_first, and checks its certificate", async () => {
  using directory = temporaryDirectory();
  const { ca, config } = await configureTls(directory.path, "DNS:localhost", "handshake_first: true, timeout: 120");
  await using server = await NatsServer.start({ jetStream: true, config });
  await publish(`tls://localhost:${server.port}/app`, ca);
  await assert.rejects(publish(`tls://localhost:${server.port}/app`), /its issuer is unknown/);
  await assert.rejects(publish(`tls://127.0.0.1:${server.port}/app`, ca), /its certificate is for another host/);
});

Deno.test("the error of nats:// at a server with handshake_first names that setting", async () => {
  using directory = temporaryDirectory();
  const { ca, config } = await configureTls(directory.path, "DNS:localhost", "handshake_first: true, timeout: 0.1");
  await using server = await NatsServer.start({ config });
  await assert.rejects(publish(server.url(), ca), /handshake_first, write tls:/);
});

Deno.test("tls:// connects to a server whose greeting is late", async () => {
  using directory = temporaryDirectory();
  const { ca, config } = await configureTls(directory.path, "DNS:localhost");
  await using server = await NatsServer.start({ jetStream: true, config });
  const held: (() => void)[] = [];
  using proxy = await startTcpProxy(server.port, (client, server) => {
    held.push(() => client.pipe(server).pipe(client));
    // The greeting comes only after the attempt with the handshake first has failed.
    if (held.length !== 2) return;
    held[1]();
    client.once("close", held[0]);
  });
  await publish(`tls://localhost:${proxy.port}/app`, ca);
});

for (const [names, isTrusted] of [["DNS:localhost", true], ["IP:127.0.0.1", true], ["DNS:other", false]] as const) {
  Deno.test(`a client ${isTrusted ? "follows" : "refuses"} an announced node with a certificate for ${names}`, async () => {
    using directory = temporaryDirectory();
    const ports = [await freePort(), await freePort()];
    const startNode = async (at: number, names: string) => {
      const { ca, config } = await configureTls(directory.path, names);
      const cluster = `cluster { name: test, listen: "127.0.0.1:${ports[at]}", routes: ["nats://127.0.0.1:${
        ports[0]
      }"] }`;
      return Object.assign(await NatsServer.start({ config: `${config}\n${cluster}` }), { ca });
    };
    await using seed = await startNode(0, "DNS:localhost");
    await using announced = await startNode(1, names);
    const address = parseNatsAddress(`tls://localhost:${seed.port}/app`);
    await using stack = new AsyncDisposableStack();
    const connection = await ServerConnection.open(address, { ca: seed.ca + announced.ca });
    stack.defer(() => connection.close());
    await until("the announcement", () => connection.nats.getServers().some(({ port }) => port === announced.port));
    await seed.kill();
    if (isTrusted) {
      await until("the reconnect", () => connection.isConnected && connection.info?.port === announced.port);
    } else await until("the refusals", () => announced.log.split("TLS handshake error").length > 4);
    assert.equal((await announced.clients()).length, isTrusted ? 1 : 0);
  });
}
