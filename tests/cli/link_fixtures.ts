/** Fixtures that `link_test.ts` shares with the tests of `deno task test:all`. */
import assert from "node:assert/strict";
import { within } from "../support/deadline.ts";
import type { Running } from "../support/ollie.ts";
import { exists } from "../support/temporary.ts";

/** Returns the events of a directory, in the order of their names. */
export function namesIn(bus: string): string[] {
  return exists(`${bus}/events`) ? Array.from(Deno.readDirSync(`${bus}/events`), ({ name }) => name).sort() : [];
}

/** Returns the payloads of the events in a directory. */
export function payloadsIn(bus: string): string[] {
  return namesIn(bus).map((name) => Deno.readTextFileSync(`${bus}/events/${name}`));
}

/** Stops a link, which first waits for its events in flight. Returns its output. */
export async function end(link: Running): Promise<string[]> {
  link.signal("SIGTERM");
  assert.equal((await within(link.status, "the end of the link")).code, 0);
  return await link.stderr.rest();
}
