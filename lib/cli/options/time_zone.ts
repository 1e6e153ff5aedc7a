/**
 * Gives the process the time zone that `date` would use.
 *
 * The runtime knows zones only by their names. `$TZ` may also be the path of a file, or a POSIX rule. The runtime then
 * takes a wrong zone in silence: `:/etc/localtime` loses its daylight saving time. Without `$TZ`, it goes by the target
 * of the link `/etc/localtime`, although Docker mounts the file of the host's zone over that.
 *
 * @see https://www.rfc-editor.org/rfc/rfc9636#section-3.3
 * @see https://man7.org/linux/man-pages/man3/tzset.3.html
 * @module
 */
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { hasPermission } from "../../platform/runtime/system.ts";
import { UNKNOWN_ZONE } from "../../platform/time/zone.ts";

const LOCALTIME_PATH = "/etc/localtime";
const ZONEINFO_DIRECTORY = "/usr/share/zoneinfo";

/** The last line of a zone file: the name and the offset of standard time, then those of daylight saving time. */
const TZIF_FOOTER = /\n(?:<.+?>|[A-Z]+)([-+\d:]+)(<.+?>|[A-Z]+)?([-+\d:]+)?.*\n$/;

/**
 * Sets `$TZ` to the name of the local zone, for all threads. If the zone has no name, local times are refused from then
 * on. Call it before the process drops its permissions, and after it has copied the environment for the programs that it starts.
 */
export function initTimeZone(): void {
  if (!hasPermission("env", "TZ")) return;
  const zone = Deno.env.get("TZ")?.replace(/^:/, "");
  if (zone !== undefined && zone !== LOCALTIME_PATH) return Deno.env.set("TZ", resolveZoneName(zone) ?? UNKNOWN_ZONE);
  // Without the variable, the runtime finds a name itself.
  if (zone !== undefined) Deno.env.delete("TZ");
  const localZoneData = readZoneFile(LOCALTIME_PATH);
  if (localZoneData === undefined || hasOffsets(Temporal.Now.timeZoneId(), localZoneData)) return;
  // The name that the mount covers has the same file, too, but other offsets.
  const isLocal = (name: string) =>
    readZoneFile(`${ZONEINFO_DIRECTORY}/${name}`) === localZoneData && hasOffsets(name, localZoneData);
  const name = ["UTC", ...Intl.supportedValuesOf("timeZone")].find(isLocal);
  // The first name may be a link to the usual one, as Arctic/Longyearbyen is to Europe/Berlin.
  Deno.env.set("TZ", name === undefined ? UNKNOWN_ZONE : resolveZoneFileName(`${ZONEINFO_DIRECTORY}/${name}`) ?? name);
}

/** Returns the bytes of a zone file, one character for each; `undefined` if it cannot be read. */
function readZoneFile(path: string): string | undefined {
  if (!hasPermission("read", path)) return undefined;
  return tryOrUndefined(() => String.fromCharCode(...Deno.readFileSync(path)));
}

/** Whether the runtime's zone of a name has the offsets of a zone file. */
function hasOffsets(name: string, file: string): boolean {
  const [, standard, daylightName, daylight] = TZIF_FOOTER.exec(file) ?? [];
  if (standard === undefined) return true;
  const offsets = [parseOffset(standard)];
  if (daylightName !== undefined) offsets.push(daylight === undefined ? offsets[0] - 60 : parseOffset(daylight));
  if (resolveZoneName(name) === undefined) return false;
  const nextYear = new Date().getUTCFullYear() + 1;
  const winterAndSummer = ["01", "07"].map((month) => Temporal.Instant.from(`${nextYear}-${month}-01T00:00Z`));
  const actual = winterAndSummer.map((instant) => instant.toZonedDateTimeISO(name).offsetNanoseconds / -60e9);
  return new Set(offsets).symmetricDifference(new Set(actual)).size === 0;
}

/** Parses an offset such as `-5:30` as minutes west of Greenwich. */
function parseOffset(text: string): number {
  const [hours, minutes = 0] = text.split(":").map((part) => Math.abs(Number(part)));
  return (text.startsWith("-") ? -1 : 1) * (60 * hours + minutes);
}

function resolveZoneName(zone: string): string | undefined {
  if (zone === "") return "UTC";
  if (zone.startsWith("/")) return resolveZoneFileName(zone);
  // The zones in Etc have the sign of POSIX: JST-9 is Etc/GMT-9.
  const [, sign, hours] = /^[A-Z]{3,}([+-]?)(\d\d?)$/.exec(zone) ?? [];
  if (hours !== undefined) return `Etc/GMT${sign || "+"}${Number(hours)}`;
  // The runtime would read other rules, such as IST-5:30, as UTC, and BST as Bangladesh's time. `Temporal` refuses
  // them.
  return tryOrUndefined(() => Temporal.Now.zonedDateTimeISO(zone.replace(/^posix\//, "")).timeZoneId);
}

function resolveZoneFileName(path: string): string | undefined {
  return tryOrUndefined(() => /\/zoneinfo\/(.+)$/.exec(Deno.realPathSync(path))?.[1]);
}
