/**
 * Reads the events of a directory without their payloads, so that a publisher finds the original of a copy.
 *
 * @module
 */
import type { StoredEvents } from "../../store/copies.ts";
import { parseName } from "../../store/event_name.ts";
import { readOrCreateIdentity } from "../identity.ts";
import { statEvent } from "../layout.ts";
import { readSidecars } from "../sidecars.ts";

/** @param isAccepted whether the ledger has accepted an event whose file may still be in `tmp/` */
export function openStoredEvents(busPath: string, isAccepted = (_id: string) => false): StoredEvents {
  return {
    read(id) {
      const head = parseName(id);
      // In this order, since the file may be renamed meanwhile.
      if (head === undefined || !(isAccepted(id) || statEvent(busPath, id))) return undefined;
      const { headers, via, fault } = readSidecars(busPath, id);
      return fault === undefined ? { id, ...head, headers, via } : undefined;
    },
    readIdentity: () => readOrCreateIdentity(busPath),
  };
}
