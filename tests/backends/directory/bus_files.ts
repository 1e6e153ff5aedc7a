/** Creates, lists and reads the event files of a directory bus. */
import { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import type { SubscribeOptions } from "../../../mod.ts";

/** Returns the name of an event that is dated a number of milliseconds after a moment long ago. */
export function nameAt(milliseconds: number, topic = "n"): string {
  const time = new Date(1_777_777_777_000 + milliseconds).toISOString();
  return `${time.replace(".", ",").replace("Z", "000000+00:00")}_${topic}`;
}

/** Creates event files. Each has its name as its payload, unless another is given. */
export function make(bus: string, names: readonly string[], payload?: string): void {
  Deno.mkdirSync(`${bus}/events`, { recursive: true });
  for (const name of names) {
    Deno.writeTextFileSync(`${bus}/events/${name}`, payload ?? name);
    // The file is as old as its name says.
    const time = new Date(`${name.slice(0, 19)}Z`);
    Deno.utimeSync(`${bus}/events/${name}`, time, time);
  }
}

/** Returns the names of the events, in order. */
export function namesIn(bus: string): string[] {
  return Array.from(Deno.readDirSync(`${bus}/events`), ({ name }) => name).sort();
}

/** Reads the stored events with a new bus. Returns their ids, and `gap ID` for each gap, with its last event. */
export async function readStored(path: string, options: SubscribeOptions, filter = ">"): Promise<string[]> {
  await using bus = new DirectoryBus(path);
  const found: string[] = [];
  const events = bus.subscribe(filter, {
    ...options,
    until: "now",
    onGap: ({ until }) => found.push(`gap ${until.id}`),
  });
  for await (const { id } of events) found.push(id);
  return found;
}

/** Returns a cursor that has begun at the stored events, and has acknowledged none. It stays there when it is used. */
export async function cursorAtStart(path: string): Promise<SubscribeOptions["cursor"]> {
  await using bus = new DirectoryBus(path);
  let saved: string | undefined;
  await bus.subscribe(">", { cursor: { load: () => saved, save: (text) => void (saved = text) } }).ready;
  return { load: () => saved, save: () => {} };
}
