/** Fixtures that `pub_test.ts` shares with the tests of `deno task test:all`. */

/** Returns the topics and payloads of the events in a directory, in order. */
export function eventsIn(bus: string): { topic: string; payload: string }[] {
  const names = Array.from(Deno.readDirSync(`${bus}/events`), ({ name }) => name).sort();
  return names.map((name) => ({
    topic: name.slice(name.indexOf("_") + 1),
    payload: Deno.readTextFileSync(`${bus}/events/${name}`),
  }));
}
