/** Ollie and a current mosquitto give their clients the same messages. `OLLIE_MODEL_RUNS` sets the number of scripts. */
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { serveMqtt } from "../../../../lib/servers/mqtt/mod.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "../../backends/nats/nats_server.ts";
import { startMosquitto } from "../../docs/mosquitto.ts";
import { compareBrokers, MOSQUITTO_SETTINGS } from "./comparison/compare.ts";

/** Number of scripts in one test. */
const SCRIPTS_PER_TEST = 25;

const STORES: Record<string, [scripts: number, start: (resources: AsyncDisposableStack) => Promise<string> | string]> =
  {
    "SQLite": [500, (resources) => `sqlite:${resources.use(temporaryDirectory()).path}/bus.db`],
    "NATS": [100, async (resources) => resources.use(await NatsServer.start({ jetStream: true })).url()],
    "memory": [100, () => "mem:"],
  };

for (const [store, [defaultCount, start]] of Object.entries(STORES)) {
  const count = Number(Deno.env.get("OLLIE_MODEL_RUNS") ?? defaultCount);
  for (let first = 1; first <= count; first += SCRIPTS_PER_TEST) {
    const last = Math.min(first + SCRIPTS_PER_TEST - 1, count);
    Deno.test(`on ${store}, the scripts ${first} to ${last} give the same messages as at mosquitto`, async () => {
      await using resources = new AsyncDisposableStack();
      const mosquitto = resources.use(await startMosquitto(MOSQUITTO_SETTINGS, "mosquitto-current"));
      const bus = resources.use(await openRawBus(await start(resources), { log() {} }));
      const { url } = resources.use(await serveMqtt(bus, { port: 0, log() {} }));
      for (let seed = first; seed <= last; seed++) {
        await compareBrokers(seed, mosquitto.port, Number(new URL(url).port));
      }
    });
  }
}
