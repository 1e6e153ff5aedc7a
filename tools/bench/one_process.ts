/** The memory of one process that serves a directory as a hub and over 9P, MQTT and ntfy. */
import { connectAsync } from "mqtt";
import { openRawBus } from "../../lib/backends/mod.ts";
import { freePort } from "../../tests/support/ports.ts";
import { formatThousands, type Row } from "./measure.ts";
import { startOllie } from "./server.ts";

/** Number of events that each interface publishes. */
const EVENTS = 2500;

/** Returns the rows for docs/benchmarks-all.md. */
export async function measureAllProtocols(scratch: string): Promise<Row[]> {
  const [socket, mqttPort, ntfyPort] = [`unix:${scratch}/s`, await freePort(), await freePort()];
  const listenerArgs = ["--9p", socket, "--mqtt", `${mqttPort}`, "--ntfy", `${ntfyPort}`];
  await using server = await startOllie("hub", "--listen", "0", ...listenerArgs, `${scratch}/bus`);
  const row = (label: string): Row => ({ label, unit: "MB", value: server.memory });
  const idle = row("memory with `--9p`, `--mqtt` and `--ntfy`, idle");

  await using hub = await openRawBus(`ws://127.0.0.1:${server.port}`);
  await using ninep = await openRawBus(socket);
  const mqtt = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`);
  const ntfy = `http://127.0.0.1:${ntfyPort}/n`;
  const subscriptions = [hub.subscribe("n"), ninep.subscribe("n")];
  await Promise.all([...subscriptions.map(({ ready }) => ready), mqtt.subscribeAsync("n")]);
  const stream = await fetch(`${ntfy}/raw`);
  for (let i = 0; i < EVENTS; i++) {
    await hub.publish("n", "hub");
    await ninep.publish("n", "9P");
    await mqtt.publishAsync("n", "MQTT", { qos: 1 });
    await (await fetch(ntfy, { method: "POST", body: "ntfy" })).text();
    for (const subscription of subscriptions) for (let read = 0; read < 4; read++) await subscription.next();
  }
  const used = row(`the same after ${formatThousands(4 * EVENTS)} events through all four`);
  await Promise.all([stream.body?.cancel(), mqtt.endAsync()]);
  return [idle, used];
}
