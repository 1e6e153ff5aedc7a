/** The memory of one process that serves a directory as a hub and over 9P, MQTT and ntfy. */
import { connectAsync } from "mqtt";
import { openBus } from "../../mod.ts";
import { freePort } from "../../tests/support/ports.ts";
import { type Row, temporaryDirectory, thousands } from "./measure.ts";
import { OLLIE } from "./ollie.ts";
import { Server } from "./server.ts";

/** Number of events that each interface publishes. */
const EVENTS = 250;

/** Returns the rows for docs/benchmarks.md. */
export async function oneProcess(): Promise<Row[]> {
  using directory = temporaryDirectory();
  const [socket, mqttPort, ntfyPort] = [`unix:${directory.path}/s`, await freePort(), await freePort()];
  const others = ["--9p", socket, "--mqtt", `${mqttPort}`, "--ntfy", `${ntfyPort}`];
  const command = [...OLLIE, "hub", "--listen", "0", ...others, `${directory.path}/bus`];
  await using server = await Server.start(command, "stderr", {}, "any core");
  const row = (when: string): Row => {
    const pss = Number(/^Pss:\s+(\d+)/m.exec(Deno.readTextFileSync(`/proc/${server.pid}/smaps_rollup`))?.[1]) / 1024;
    return {
      what: `\`ollie hub --9p --mqtt --ntfy\` on a directory, ${when}: memory`,
      target: "under 130 MB",
      measured: `${server.memory.toFixed(0)} MB (PSS ${pss.toFixed(0)} MB)`,
    };
  };
  const idle = row("idle");

  await using hub = await openBus(`ws://127.0.0.1:${server.port}`);
  await using ninep = await openBus(socket);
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
  const used = row(`after ${thousands(4 * EVENTS)} events from and to all four`);
  await Promise.all([stream.body?.cancel(), mqtt.endAsync()]);
  return [idle, used];
}
