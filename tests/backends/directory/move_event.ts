/** Publishes to a directory as a script does. */
import { MAX_PAYLOAD_BYTES } from "../../../lib/core/event/limits.ts";

/** Publishes under any name, as a script does. */
export function moveEvent(bus: string, name: string, payload = name): void {
  Deno.mkdirSync(`${bus}/events`, { recursive: true });
  Deno.writeTextFileSync(`${bus}/moving`, payload);
  Deno.renameSync(`${bus}/moving`, `${bus}/events/${name}`);
}

/** Publishes an event that is a byte too long. Its file is sparse. */
export function moveOversizedEvent(bus: string, name: string): void {
  Deno.mkdirSync(`${bus}/events`, { recursive: true });
  Deno.writeTextFileSync(`${bus}/moving`, "");
  Deno.truncateSync(`${bus}/moving`, MAX_PAYLOAD_BYTES + 1);
  Deno.renameSync(`${bus}/moving`, `${bus}/events/${name}`);
}
