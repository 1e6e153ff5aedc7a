/**
 * The directory `log`: the stored events by day, one file each.
 *
 * ```
 * log/2026-12-07/2026-12-07T12:34:56,123456789+00:00_color
 * ```
 *
 * @module
 */
import type { EventCatalog } from "../../../core/bus/catalog.ts";
import { normalizeTime } from "../../../platform/time/parse.ts";
import type { Stat } from "../../../protocols/ninep/message.ts";
import { createEventFile, toEventStat } from "./event_file.ts";
import type { Directory } from "./file.ts";
import { createStat, hashQidPath, toMtimeSeconds } from "./stat.ts";

const DAY_PATTERN = /^\d{4}-\d\d-\d\d$/;

/**
 * Returns the directory.
 *
 * @param catalog the stored events
 */
export function createLogDirectory(catalog: EventCatalog, stat: Stat): Directory {
  return {
    stat,
    entries: {
      // It would take a listing to check whether a day has events. Without any, its directory is empty.
      // deno-lint-ignore require-await -- DynamicEntries requires a promise
      async get(name) {
        return DAY_PATTERN.test(name) && normalizeTime(`${name}T00:00Z`) !== undefined
          ? createDayDirectory(catalog, name)
          : undefined;
      },
      async *list() {
        // There may be thousands, and the reader may yield to the event loop between two.
        for (const day of await catalog.days()) yield [toDayStat(day)];
      },
    },
  };
}

function toDayStat(day: string): Stat {
  const seconds = toMtimeSeconds(`${day}T00:00:00Z`);
  return createStat({ name: day, permissions: 0o555, isDirectory: true, path: hashQidPath(`log/${day}`), seconds });
}

function createDayDirectory(catalog: EventCatalog, day: string): Directory {
  return {
    stat: toDayStat(day),
    entries: {
      async get(name) {
        const entry = await catalog.find(name);
        return entry?.time.startsWith(day) ? createEventFile(catalog, entry) : undefined;
      },
      async *list() {
        for await (const entries of catalog.listEvents(day)) yield entries.map(toEventStat);
      },
    },
  };
}
