/** By default, an MQTT server takes each payload that its bus takes. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { MAX_PAYLOAD_BYTES } from "../../../lib/backends/mod.ts";
import { awaitReady, take } from "../../support/reading.ts";
import { TestClient } from "./mqtt_client.ts";
import { serveMemory } from "./served_directory.ts";

for (const scheme of ["mqtt:", "ws:"]) {
  Deno.test(`a server stores a payload of 10 MiB from a ${scheme} client, and refuses one byte more`, async () => {
    await using served = await serveMemory();
    await using events = await awaitReady(served.bus.subscribe(">"));
    await using camera = await TestClient.connect(served.url.replace("mqtt:", scheme), { protocolVersion: 5 });
    const options = { qos: 1, properties: { contentType: "image/jpeg" } } as const;
    const photo = Buffer.alloc(MAX_PAYLOAD_BYTES + 1, "photo");
    await assert.rejects(camera.client.publishAsync("camera", photo, options), { code: 0x83 });
    await camera.client.publishAsync("camera", photo.subarray(1), options);
    assert(photo.subarray(1).equals((await take(events, 1))[0].payload));
  });
}
