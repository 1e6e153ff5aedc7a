/**
 * A process that publishes each line of its standard input, and prints the id of each event once it is published. Its
 * arguments are the interface, the address and the topic:
 *
 * ```
 * bus ADDRESS TOPIC    by openRawBus
 * post URL TOPIC       by POST /pub/TOPIC
 * plain DIR TOPIC      by create and rename, from DIR/tmp/, as a shell script does
 * copy DIR TOPIC       by create and rename within DIR/events/, as rsync does. The name has an earlier time: each line
 *                      begins with the age of its event in milliseconds
 * ```
 */
import { formatName } from "../../lib/backends/store/event_name.ts";
import { createIncreasingClock, systemClock } from "../../lib/platform/time/clock.ts";
import { openRawBus } from "../../lib/backends/mod.ts";
import { readLines } from "../bench/lines.ts";

type Publish = (line: string) => Promise<string> | string;

const clock = createIncreasingClock(systemClock);
/** The names of the copied events. */
const copied = new Set<string>();

async function createPublisher(method: string, address: string, topic: string): Promise<Publish> {
  switch (method) {
    case "bus": {
      const bus = await openRawBus(address);
      return async (line) => (await bus.publish(topic, line)).id;
    }
    case "post":
      return async (line) => {
        const response = await fetch(`${address}/pub/${topic}`, { method: "POST", body: line });
        const text = await response.text();
        if (!response.ok) throw new Error(`${response.status}: ${text}`);
        return JSON.parse(text).id;
      };
    case "plain":
      return (line) => {
        const name = formatName(clock(), topic);
        Deno.writeTextFileSync(`${address}/tmp/${name}`, line, { createNew: true });
        Deno.renameSync(`${address}/tmp/${name}`, `${address}/events/${name}`);
        return name;
      };
    case "copy":
      return (line) => {
        let name;
        // An event of another age can have had the same time.
        do name = formatName(clock() - BigInt(parseInt(line)) * 1_000_000n, topic); while (copied.has(name));
        copied.add(name);
        const temporary = `${address}/events/.${name}.${Math.random().toString(36).slice(2, 8)}`;
        Deno.writeTextFileSync(temporary, line, { createNew: true });
        Deno.renameSync(temporary, `${address}/events/${name}`);
        return name;
      };
    default:
      throw new Error(`cannot publish by ${method}`);
  }
}

const [method, address, topic] = Deno.args;
const publish = await createPublisher(method, address, topic);
await readLines(Deno.stdin.readable, async (lines) => {
  for (const line of lines) {
    try {
      console.log(await publish(line));
    } catch (error) {
      // The server is down. The soak does not require that an unacknowledged event is on the bus.
      console.error(error instanceof Error ? error.message : error);
    }
  }
});
