/** Publishes to a directory as a script does. */

/** Publishes under any name, as a script does. */
export function moveEvent(bus: string, name: string, payload = name): void {
  Deno.mkdirSync(`${bus}/events`, { recursive: true });
  Deno.writeTextFileSync(`${bus}/moving`, payload);
  Deno.renameSync(`${bus}/moving`, `${bus}/events/${name}`);
}
