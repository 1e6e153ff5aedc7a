/** MQTT over TLS. */
import assert from "node:assert/strict";
import mqtt from "mqtt-packet";
import { CONNECT, read } from "../../servers/mqtt/raw_client.ts";
import { serveDirectory } from "../../servers/mqtt/served_directory.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { certificate } from "../../support/certificate.ts";

Deno.test("a connection stays open while the server gets a new certificate", async () => {
  using directory = temporaryDirectory();
  const [old, next] = await Promise.all(["old", "new"].map(async (name) => {
    const [cert, key] = (await certificate(directory.path, name)).map((path) => Deno.readTextFileSync(path));
    return { cert, key };
  }));
  await using served = await serveDirectory({ tls: old });
  const port = Number(served.port);
  using connection = await Deno.connectTls({ hostname: "localhost", port, caCerts: [old.cert] });
  await connection.write(CONNECT);
  assert.deepEqual(await read(connection, 4), [0x20, 2, 0, 0]);
  served.changeCertificate(next);
  await connection.write(mqtt.generate({ cmd: "pingreq" }));
  assert.deepEqual(await read(connection, 2), [0xd0, 0]);
});
