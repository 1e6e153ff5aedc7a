/** A hub whose certificate changes. */
import assert from "node:assert/strict";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { until } from "../../support/deadline.ts";
import { startHubWith } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { certificate, getOverTls } from "../../support/certificate.ts";

for (const transport of ["deno", "ws"]) {
  Deno.test(`new connections of the transport ${transport} get a new certificate`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    const [cert, key] = await certificate(path, "old");
    await using hub = await HubProcess.start("--transport", transport, "--cert", cert, "--key", key);
    const before = Deno.readTextFileSync(cert);
    const connection = await Deno.connectTls({ hostname: "localhost", port: hub.port, caCerts: [before] });
    using peer = await RawWebSocket.over(connection, { headers: { Host: `localhost:${hub.port}` } });
    await peer.subscribe("color");

    // The key of another certificate.
    const [newCert, newKey] = await certificate(path, "new");
    Deno.copyFileSync(newKey, key);
    hub.running.signal("SIGHUP");
    assert.match(
      await hub.running.stderr.next() ?? "",
      /^ollie hub: cannot use the new certificate: .+; the server keeps using the file's previous contents$/,
    );
    assert.equal(await getOverTls(hub.port, before), "ok\n");

    Deno.copyFileSync(newCert, cert);
    hub.running.signal("SIGHUP");
    assert.equal(await hub.running.stderr.next(), "ollie hub: new connections get the new certificate");
    // The old listener may still close, and Linux then resets the connections that it has yet to accept.
    await until("a connection with the new certificate", async () => {
      return await getOverTls(hub.port, Deno.readTextFileSync(newCert)).catch(() => {}) === "ok\n";
    });
    await assert.rejects(getOverTls(hub.port, before));
    // Deno asks the clients of its old listener to reconnect.
    if (transport === "deno") assert.equal((await peer.ending())?.code, 1001);
    else assert.deepEqual(await peer.settled(), []);
  });
}

for (const protocol of ["mqtt", "ntfy"] as const) {
  Deno.test(`ollie hub --${protocol} uses a new certificate once its key has changed, too`, async () => {
    using directory = temporaryDirectory();
    const [cert, key] = await certificate(directory.path, "old");
    const [newCert, newKey] = await certificate(directory.path, "new");
    const [before, after] = [cert, newCert].map((path) => Deno.readTextFileSync(path));
    const args = ["--cert", cert, "--key", key, "mem:"];
    const { running, address } = await startHubWith(protocol, args);
    await using _ = running;
    const shakeHands = async (caCert: string) => {
      const port = Number(new URL(address).port);
      using connection = await Deno.connectTls({ hostname: "localhost", port, caCerts: [caCert] });
      await connection.handshake();
    };
    await shakeHands(before);

    Deno.copyFileSync(newKey, key);
    running.signal("SIGHUP");
    assert.match(
      await running.stderr.next() ?? "",
      /: cannot use the new certificate: .+; the server keeps using the file's previous contents$/,
    );
    await shakeHands(before);

    // The server notices a changed file without a signal.
    Deno.copyFileSync(newCert, cert);
    assert.equal(await running.stderr.next(), "ollie hub: new connections get the new certificate");
    await until("a connection with the new certificate", () => shakeHands(after).then(() => true, () => false));
    await assert.rejects(shakeHands(before), { message: /invalid peer certificate/ });
  });
}

Deno.test("the hub's MQTT and ntfy have its certificate, and get a new one with it", async () => {
  using directory = temporaryDirectory();
  const [cert, key] = await certificate(directory.path, "old");
  const [newCert, newKey] = await certificate(directory.path, "new");
  await using hub = await HubProcess.start("--mqtt", "0", "--ntfy", "0", "--cert", cert, "--key", key);
  const urls = [hub.url, await hub.running.listening(), await hub.running.listening()];
  const shakeHands = (caCert: string) =>
    Promise.all(urls.map(async (url) => {
      const port = Number(new URL(url).port);
      using connection = await Deno.connectTls({ hostname: "localhost", port, caCerts: [caCert] });
      await connection.handshake();
    }));
  await shakeHands(Deno.readTextFileSync(cert));
  Deno.copyFileSync(newKey, key);
  Deno.copyFileSync(newCert, cert);
  const after = Deno.readTextFileSync(newCert);
  await until("connections with the new certificate", () => shakeHands(after).then(() => true, () => false));
});

for (const fault of ["missing", "invalid"]) {
  Deno.test(`a revoked token stops working while the other files of the hub are ${fault}`, async () => {
    using directory = temporaryDirectory();
    const [cert, key] = await certificate(directory.path, "hub");
    const [tokens, secret] = [`${directory.path}/tokens`, `${directory.path}/secret`];
    Deno.writeTextFileSync(tokens, "a ann all\nb bob all\n");
    Deno.writeTextFileSync(secret, crypto.randomUUID());
    const jwt = ["--jwt-secret-file", secret, "--jwt-audience", "bus"];
    await using hub = await HubProcess.start("--cert", cert, "--key", key, "--tokens", tokens, ...jwt);
    using client = Deno.createHttpClient({ caCerts: [Deno.readTextFileSync(cert)] });
    const isAccepted = async (token: string) => {
      const headers = { authorization: `Bearer ${token}` };
      const response = await fetch(`https://localhost:${hub.port}/access`, { client, headers });
      await response.text();
      return response.ok;
    };
    assert(await isAccepted("a"));

    for (const path of [cert, key, secret]) {
      if (fault === "missing") Deno.removeSync(path);
      else Deno.writeTextFileSync(path, "");
    }
    Deno.writeTextFileSync(tokens, "b bob all\n");
    await until("the revocation", async () => !await isAccepted("a"));
    assert(await isAccepted("b"));
  });
}
