/** A client cannot ping within a packet, so the bytes of a slow upload count for its keep alive. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import mqtt from "mqtt-packet";
import { skipTime } from "../../support/turns.ts";
import { writeAll } from "../hub/bytes_reader.ts";
import { encodeFrame, OPCODE, RawWebSocket } from "../hub/raw_websocket.ts";
import { PacketClient } from "./packet_client.ts";
import { open } from "./raw_client.ts";
import { serveMemory } from "./served_directory.ts";

/** In seconds. The server allows one and a half times as much silence. */
const keepalive = 20;

const CONNECT = mqtt.generate({ cmd: "connect", clientId: "camera", clean: true, protocolVersion: 4, keepalive });
const payload = Buffer.alloc(200_000);
const PICTURE = mqtt.generate({ cmd: "publish", topic: "picture", payload, qos: 0, dup: false, retain: false });

/** Connects a camera, and returns its connection with the bytes of its upload. */
const CAMERAS = {
  async TCP(url: string) {
    const connection = await open(url, CONNECT);
    await connection.read(new Uint8Array(4));
    return { connection, upload: PICTURE };
  },
  async WebSocket(url: string) {
    const socket = await RawWebSocket.connect(Number(new URL(url).port), { protocols: ["mqtt"] });
    await socket.send({ opcode: OPCODE.binary, payload: CONNECT });
    await socket.frame();
    return { connection: socket.connection, upload: encodeFrame({ opcode: OPCODE.binary, payload: PICTURE }) };
  },
};

for (const [transport, connectCamera] of Object.entries(CAMERAS)) {
  Deno.test(`over ${transport}, a slow upload keeps an MQTT client connected`, async () => {
    await using served = await serveMemory({ log() {} });
    using viewer = await PacketClient.connect(served.url);
    await viewer.subscribe("picture");
    const camera = await connectCamera(served.url);
    using connection = camera.connection;
    using silent = await PacketClient.connect(served.url, { keepalive });
    for (const start of [0, 80_000]) {
      await writeAll(connection, camera.upload.subarray(start, start + 80_000));
      // The server reads the other connection meanwhile.
      for (let round = 0; round < 3; round++) await viewer.ping();
      skipTime(18_000);
    }
    assert.match((await silent.next("disconnect")).properties?.reasonString ?? "", /silent for longer/);
    await writeAll(connection, camera.upload.subarray(160_000));
    assert.equal((await viewer.next("publish")).payload.length, payload.length);
  });
}
