/**
 * A publisher without Ollie, such as a shell script. For each line of its standard input, it creates a file in `tmp/`
 * and renames it into `events/`. Its arguments are the bus and the topic.
 */
import { formatName } from "../../../lib/backends/directory/name.ts";
import { increasing, systemClock } from "../../../lib/bus/event/time.ts";
import { readLines } from "../lines.ts";

const [bus, topic] = Deno.args;
const clock = increasing(systemClock);
for (const part of ["tmp", "events"]) Deno.mkdirSync(`${bus}/${part}`, { recursive: true });
await readLines(Deno.stdin.readable, (lines) => {
  for (const line of lines) {
    const name = formatName(clock(), topic);
    Deno.writeTextFileSync(`${bus}/tmp/${name}`, line, { createNew: true });
    Deno.renameSync(`${bus}/tmp/${name}`, `${bus}/events/${name}`);
  }
});
