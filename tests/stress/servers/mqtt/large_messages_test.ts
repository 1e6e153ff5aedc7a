/** A hub with 512 MB stays within that size, whatever its MQTT clients do with messages of 10 MB. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import mqtt from "mqtt-packet";
import { writeAll } from "../../../servers/hub/bytes_reader.ts";
import { encodeFrame, handshakeText, OPCODE } from "../../../servers/hub/raw_websocket.ts";
import { TestClient } from "../../../servers/mqtt/mqtt_client.ts";
import { open, read } from "../../../servers/mqtt/raw_client.ts";
import { startHubWith } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const CLIENTS = 60;
const MEMORY_BYTES = 512 * 1024 * 1024;
const PHOTO = Buffer.alloc(10_000_000, "x");
const FLAGS = { qos: 1, messageId: 1, dup: false, retain: false } as const;
const PUBLISH = mqtt.generate({ cmd: "publish", topic: "photo", payload: PHOTO, ...FLAGS });
const SUBSCRIBE = mqtt.generate({ cmd: "subscribe", messageId: 1, subscriptions: [{ topic: "photo", qos: 0 }] });
const PINGREQ = mqtt.generate({ cmd: "pingreq" });

/** The bytes that each client sends after its CONNECT. It then stalls, and reads nothing. */
const HABITS: Readonly<Record<string, Uint8Array>> = {
  "never finish a message": PUBLISH.subarray(0, -1),
  "stall within the next message": Buffer.concat([PUBLISH, PUBLISH.subarray(0, 2000)]),
  "do not read a PUBACK": Buffer.concat([SUBSCRIBE, PUBLISH, PUBLISH]),
  "do not read a PINGRESP": Buffer.concat([SUBSCRIBE, PUBLISH, PINGREQ, PUBLISH]),
};

for (const [habit, bytes] of Object.entries(HABITS)) {
  for (const transport of ["TCP", "WebSocket"]) {
    Deno.test(`a hub stays within its memory when clients over ${transport} ${habit}`, async () => {
      const { running, address } = await startHubWith("mqtt", ["--memory", "512M", "mem:"]);
      await using _hub = running;
      using clients = new DisposableStack();
      const wrap = (bytes: Uint8Array) =>
        transport === "TCP" ? bytes : encodeFrame({ opcode: OPCODE.binary, payload: bytes });
      const chunks = [bytes.subarray(0, PUBLISH.length), bytes.subarray(PUBLISH.length)].map(wrap);
      for (let index = 0; index < CLIENTS; index++) {
        const client = clients.use(await open(address));
        if (transport === "WebSocket") {
          await writeAll(client, Buffer.from(handshakeText(Number(new URL(address).port))));
          await read(client, 1);
        }
        await writeAll(client, wrap(mqtt.generate({ cmd: "connect", clientId: `${index}` })));
        // The hub may disconnect the client, or stop reading.
        await writeAll(client, chunks[0]).catch(() => {});
        writeAll(client, chunks[1]).catch(() => {});
      }
      await using witness = await TestClient.connect(address);
      await witness.client.publishAsync("a", "x", { qos: 1 });
      assert(running.peakMemory < MEMORY_BYTES, `${running.peakMemory} bytes`);
    });
  }
}

Deno.test("a hub stays within its memory when the messages of many clients wait for a rate limit", async () => {
  using directory = temporaryDirectory();
  const tokens = `${directory.path}/tokens`;
  Deno.writeTextFileSync(tokens, "s3cret camera pub=photo\n", { mode: 0o600 });
  const { running, address } = await startHubWith("mqtt", ["--memory", "512M", "--tokens", tokens, "mem:"]);
  await using _hub = running;
  using clients = new DisposableStack();
  for (let index = 0; index < CLIENTS; index++) {
    const login = { clientId: `${index}`, username: "any", password: Buffer.from("s3cret") };
    const client = clients.use(await open(address, mqtt.generate({ cmd: "connect", ...login })));
    await writeAll(client, PUBLISH).catch(() => {});
  }
  assert(running.peakMemory < MEMORY_BYTES, `${running.peakMemory} bytes`);
});
