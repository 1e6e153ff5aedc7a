/**
 * Reads the sidecar files of an event, in `headers/` and `via/`. The name of an event promises them, and it is
 * incomplete without them. A publisher writes them first, but rsync copies `events/` first. So readers wait for them,
 * and then report the event as unreadable.
 *
 * A file in `via/` has an identity on each line. An empty last line promises headers, which a linked event may lack.
 *
 * @module
 */
import { isVia, MAX_HOPS } from "../../core/bus/identity.ts";
import type { EventParts } from "../../core/event/event.ts";
import { isHeaders, MAX_HEADER_CHARACTERS } from "../../core/event/headers.ts";
import { sleep } from "../../platform/async/timers.ts";
import { lstatIfExists } from "../../platform/files/paths.ts";
import { isSharedDirectory, readRegularFile } from "../../platform/files/regular_file.ts";
import { errorReason, isOutOfDescriptors, tryOrUndefined } from "../../platform/runtime/errors.ts";
import type { FileInfo } from "../../platform/runtime/system.ts";
import { realTime } from "../../platform/time/clock.ts";
import { isSpeltByOllie, mayBeCopiedByLink, mayHaveHeaders } from "../store/event_name.ts";
import { checkSubdirectory, statEvent } from "./layout.ts";

/** Time from the arrival of an event for which readers wait for its sidecar files, in milliseconds. */
const SIDECAR_TIMEOUT_MS = 10_000;

/** Time between two checks for a sidecar file, in milliseconds. */
const POLL_INTERVAL_MS = 50;

/**
 * Maximum bytes of each file. An identity has 32 digits. JSON in UTF-8 takes three bytes for a character at most, and
 * six more for each header.
 */
const MAX_BYTES = { via: MAX_HOPS * 33 + 1, headers: 8 * MAX_HEADER_CHARACTERS };

/** The remedy for an event whose sidecar file is missing or damaged. */
export const INCOMPLETE_EVENT_REMEDY =
  "restore that file, or rename the event so that its time ends in +00:00, which marks an event without such a file";

/** The content of an event's sidecar files. */
export interface Sidecars extends Pick<EventParts, "headers" | "via"> {
  /** Why the event must not be delivered, with a remedy. */
  readonly fault?: string;
  /** Whether the fault is a missing or partial file, so that a running copy may yet complete it. */
  readonly isPending?: boolean;
}

const NO_SIDECARS: Sidecars = {};

/**
 * Reads the sidecar files of an event.
 *
 * @throws {Error} If this process has too many open files.
 */
export function readSidecars(busPath: string, name: string): Sidecars {
  if (!mayHaveHeaders(name)) return NO_SIDECARS;
  let subdirectory: keyof typeof MAX_BYTES = "via";
  const pending = (state: string) => ({
    fault: `its file in ${subdirectory}/ is ${state}; ${INCOMPLETE_EVENT_REMEDY}`,
    isPending: true,
  });
  try {
    let via: Sidecars["via"];
    let promisesHeaders = isSpeltByOllie(name);
    if (mayBeCopiedByLink(name)) {
      const text = readSidecar(busPath, subdirectory, name);
      if (text === undefined) {
        // If no link has ever written to the bus, another program has chosen the name. rsync creates directories first.
        const isLinked = isSpeltByOllie(name) && lstatIfExists(`${busPath}/via`) !== undefined;
        return isLinked ? pending("missing") : NO_SIDECARS;
      }
      via = text.trim().split("\n");
      if (!isVia(via)) return pending("damaged");
      promisesHeaders = text.endsWith("\n\n");
    }
    subdirectory = "headers";
    const text = readSidecar(busPath, subdirectory, name);
    if (text === undefined) return promisesHeaders ? pending("missing") : { via };
    const headers: unknown = tryOrUndefined(() => JSON.parse(text));
    return isHeaders(headers) ? { headers, via } : pending("damaged");
  } catch (error) {
    if (isOutOfDescriptors(error)) throw error;
    return { fault: `its file in ${subdirectory}/ cannot be read: ${errorReason(error, busPath)}` };
  }
}

/** Returns the text of a sidecar file; `undefined` if it is missing. */
function readSidecar(busPath: string, subdirectory: keyof typeof MAX_BYTES, name: string): string | undefined {
  const path = `${busPath}/${subdirectory}/${name}`;
  if (lstatIfExists(path) === undefined) return undefined;
  const isShared = isSharedDirectory(checkSubdirectory(busPath, subdirectory));
  return new TextDecoder().decode(readRegularFile(path, isShared, MAX_BYTES[subdirectory]));
}

/**
 * Whether readers still wait for the sidecar files of an event. The time counts from the arrival of its file. So the
 * waits for many events run together, and an old event causes none.
 */
export function isAwaited({ isPending }: Sidecars, { ctime, mtime, birthtime }: FileInfo): boolean {
  // A write changes `ctime` as a rename does. A program that keeps writing to the file must not stall the bus.
  const isLastChangeWrite = Number(mtime) >= Number(ctime);
  const arrivedAt = Math.min(Number(ctime), isLastChangeWrite && birthtime !== null ? Number(birthtime) : Infinity);
  return isPending === true && Math.abs(realTime.dateNow() - arrivedAt) < SIDECAR_TIMEOUT_MS;
}

/** Resolves when an event is complete or gone, or its time to wait is over. Rejects if the signal aborts. */
export async function awaitSidecars(busPath: string, name: string, signal?: AbortSignal): Promise<void> {
  for (;;) {
    const sidecars = readSidecars(busPath, name);
    const file = sidecars.isPending ? statEvent(busPath, name) : undefined;
    if (file === undefined || !isAwaited(sidecars, file)) return;
    await sleep(POLL_INTERVAL_MS, signal);
    signal?.throwIfAborted();
  }
}
