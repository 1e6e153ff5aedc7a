/** The test that stored sessions go on in a copy of their bus. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { openRawBus } from "../../../lib/backends/open_raw.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { PacketClient } from "./packet_client.ts";

const DEVICE = { clientId: "device", clean: false, protocolVersion: 4 } as const;
const SHARER = { ...DEVICE, clientId: "sharer" } as const;
const DYING = {
  clientId: "dying",
  properties: { sessionExpiryInterval: 3600 },
  will: {
    topic: "status",
    payload: Buffer.from("gone"),
    qos: 1,
    retain: false,
    properties: { willDelayInterval: 3600 },
  },
} as const;

/** A way to copy the bus `old` to `new`. */
interface Copy {
  readonly from: "dir" | "sqlite";
  readonly to?: "dir" | "sqlite";
  /** Starts the server of a new bus that is not a file. The script finds its address in `$NEW`. */
  readonly startServer?: () => Promise<AsyncDisposable & { url(): string }>;
  readonly script: string;
  /** Whether the server and its clients go on during the copy. */
  readonly isLive?: boolean;
  /** Whether saved positions become invalid. Like a cursor, a session then gets a gap, and all stored events. */
  readonly losesPositions?: boolean;
}

/** Returns the messages of a client up to a new one on a topic. */
async function readUpToEnd(client: PacketClient, topic: string): Promise<string[]> {
  await client.publish(topic, "end");
  const texts: string[] = [];
  for (let text; ([text] = await client.texts(1), text !== "end");) texts.push(text);
  return texts;
}

/** Registers the test for one way to copy a bus. */
export function testCopy(name: string, { from, to = from, startServer, script, isLive, losesPositions }: Copy): void {
  Deno.test(`sessions keep their messages, shares and wills after ${name}`, async () => {
    using directory = temporaryDirectory();
    await using server = await startServer?.();
    const NEW = server?.url() ?? `${to}:${directory.path}/new`;
    const copy = async () => {
      const { code, stderr } = await shell(script, { cwd: directory.path, env: { NEW } });
      assert.equal(code, 0, stderr);
    };
    {
      await using bus = await openRawBus(`${from}:${directory.path}/old`);
      await using served = await serveMqtt(bus, { port: 0 });
      await bus.publish("command", "before");
      await bus.publish("task", "before");
      using device = await PacketClient.connect(served.url, DEVICE);
      await device.subscribe("command", { qos: 1 });
      await bus.publish("command", "received");
      await device.send({ cmd: "puback", messageId: (await device.next("publish")).messageId });
      await bus.publish("command", "in flight");
      await device.next("publish");
      await device.disconnect();
      using sharer = await PacketClient.connect(served.url, SHARER);
      await sharer.subscribe("$share/pool/task", { qos: 1 });
      await sharer.disconnect();
      using _dying = await PacketClient.connect(served.url, DYING);
      // The server has saved a session before the next connection gets it.
      using again = await PacketClient.connect(served.url, DEVICE);
      await again.next("publish");
      await again.disconnect();
      await bus.publish("command", "missed");
      await bus.publish("task", "shared");
      if (isLive) await copy();
    }
    if (!isLive) await copy();

    const logged: string[] = [];
    await using bus = await openRawBus(NEW);
    await using served = await serveMqtt(bus, { port: 0, log: (line) => logged.push(line) });
    using device = await PacketClient.connect(served.url, DEVICE);
    assert(device.isSessionPresent);
    const repeated = losesPositions ? ["before", "received", "in flight"] : [];
    assert.deepEqual(await readUpToEnd(device, "command"), ["in flight", ...repeated, "missed"]);
    using sharer = await PacketClient.connect(served.url, SHARER);
    assert.deepEqual(await readUpToEnd(sharer, "task"), losesPositions ? ["before", "shared"] : ["shared"]);
    await sharer.subscribe("status");
    // A clean start ends the old session, which makes its will due.
    using _successor = await PacketClient.connect(served.url, { clientId: DYING.clientId });
    assert.deepEqual(await sharer.texts(1), ["gone"]);
    assert.equal(logged.length > 0, losesPositions === true, logged.join("\n"));
  });
}
