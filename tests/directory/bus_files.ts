/** Creates and lists the event files of a directory bus. */
import { formatName } from "../../lib/backends/directory/names/name.ts";

/** Returns the name of an event that is dated a number of milliseconds after a moment long ago. */
export function nameAt(milliseconds: number, topic = "n"): string {
  return formatName(1_777_777_777_000_000_000n + BigInt(milliseconds) * 1_000_000n, topic);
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
