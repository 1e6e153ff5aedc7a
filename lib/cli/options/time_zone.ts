/**
 * Gives the process the time zone that `date` would use.
 *
 * The runtime knows zones only by their names. `$TZ` may also be the path of a file, or a POSIX rule. The runtime then
 * takes a wrong zone in silence: `:/etc/localtime` loses its daylight saving time.
 *
 * @see https://man7.org/linux/man-pages/man3/tzset.3.html
 * @module
 */
import { UNKNOWN_ZONE } from "../../bus/event/parse_time.ts";

/**
 * Replaces `$TZ` by the name of its zone, for all threads. If the zone has no name, local times are refused from then
 * on. Call it before the process drops its permissions, and not in one that starts programs.
 */
export function settleTimeZone(): void {
  const zone = Deno.env.get("TZ")?.replace(/^:/, "");
  // Without the variable, the runtime finds the name of this file itself, also if it is a copy.
  if (zone === "/etc/localtime") Deno.env.delete("TZ");
  else if (zone !== undefined) Deno.env.set("TZ", nameOf(zone) ?? UNKNOWN_ZONE);
}

function nameOf(zone: string): string | undefined {
  if (zone === "") return "UTC";
  if (zone.startsWith("/")) return nameOfFile(zone);
  // The zones in Etc have the sign of POSIX: JST-9 is Etc/GMT-9.
  const [, sign, hours] = /^[A-Z]{3,}([+-]?)(\d\d?)$/.exec(zone) ?? [];
  if (hours !== undefined) return `Etc/GMT${sign || "+"}${Number(hours)}`;
  // The runtime would read other rules, such as IST-5:30, as UTC, and BST as Bangladesh's time. `Temporal` refuses them.
  try {
    return Temporal.Now.zonedDateTimeISO(zone.replace(/^posix\//, "")).timeZoneId;
  } catch {
    return undefined;
  }
}

function nameOfFile(path: string): string | undefined {
  try {
    return /\/zoneinfo\/(.+)$/.exec(Deno.realPathSync(path))?.[1];
  } catch {
    return undefined;
  }
}
