/** `ollie hub --mqtt` with Paho for Python, which sends each unacknowledged message again after a reconnect. */
import assert from "node:assert/strict";
import { parsePort, startServers } from "../../../support/all_servers.ts";
import { shell, succeed } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const CAMERA = `
import sys
import paho.mqtt.client as mqtt

port, version, qos = map(int, sys.argv[1:])
client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, client_id="camera", protocol=version)
client.on_publish = lambda client, data, mid, reason, properties: print(reason.value)
client.connect("127.0.0.1", port)
client.loop_start()
for payload in ["1", bytes(11_000_000), "2"]:
    client.publish("home/camera", payload, qos).wait_for_publish(30)
client.disconnect()
`;

for (const [version, qos] of [[4, 1], [4, 2], [5, 1]]) {
  Deno.test(`a large photo does not silence Paho with version ${version} and QoS ${qos}`, async () => {
    using directory = temporaryDirectory();
    const bus = `sqlite:${directory.path}/bus.db`;
    await using servers = await startServers(bus);
    const { stdout, stderr } = await shell(`python3-guide - ${parsePort(servers.mqtt)} ${version} ${qos}`, {
      stdin: CAMERA,
    });
    assert.deepEqual([stdout, stderr], [version === 5 ? "0\n131\n0\n" : "0\n0\n0\n", ""]);
    assert.equal(await succeed("events", "-f", "text", bus), "home.camera 1\nhome.camera 2\n");
    if (version === 5) return;
    assert.match(
      await servers.running.stderr.next() ?? "",
      /dropped a message on "home\/camera" .*"camera": .*accepts 10616838/,
    );
    assert.match(await succeed("clients", servers.hub.replace("http", "ws")), /:camera\tmqtt\t.*\t2\t2\t1\t0\t$/m);
  });
}

Deno.test("a hub skips a message of 250 MB without holding it in memory", async () => {
  await using servers = await startServers("mem:");
  const before = servers.running.peakMemory;
  const { stdout } = await shell(`python3-guide - ${parsePort(servers.mqtt)} 4 1`, {
    stdin: CAMERA.replace("11_000_000", "250_000_000"),
  });
  assert.equal(stdout, "0\n0\n0\n");
  const growth = servers.running.peakMemory - before;
  assert(growth < 100_000_000, `${growth} bytes`);
});
