/** A hostile MQTT client in Python. */
import assert from "node:assert/strict";
import { serveMqtt } from "../../../../lib/servers/mqtt/mod.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { TestClient } from "../../../servers/mqtt/mqtt_client.ts";
import { within } from "../../../support/deadline.ts";

Deno.test("clients that reset their connections at once do not keep out the others", async () => {
  await using bus = new MemoryBus();
  await using served = await serveMqtt(bus, { port: 0 });
  // Deno cannot reset a connection at will.
  const program = `import socket, struct
for i in range(4000):
    client = socket.create_connection(("127.0.0.1", ${served.url.replace(/^.*:/, "")}))
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.close()`;
  const { success } = await within(new Deno.Command("python3", { args: ["-c", program] }).output(), "the resets");
  assert(success);
  await using client = await within(TestClient.connect(served.url), "a connection");
  await client.client.publishAsync("a", "x", { qos: 1 });
});
