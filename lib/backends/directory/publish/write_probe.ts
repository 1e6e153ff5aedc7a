/**
 * Finds out whether this process can write the files of an event into a directory bus.
 *
 * WORKAROUND(Deno 2.9.6): Deno has no access(2), and its `node:fs` ignores groups and ACLs. So the probe creates a file.
 * To keep an idle server from writing, it does so once for each owner and mode, and otherwise only after a failure.
 *
 * @module
 */
import { hasNoFreeBlock, writeProbeFile } from "../../../platform/files/free_space.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { DirectoryClock } from "../clock_steps.ts";
import { checkSubdirectory } from "../layout.ts";

/** The probes of one bus. */
export class WriteProbe {
  /** The device, owner and mode of each directory that has taken a file. */
  readonly #writableKinds = new Set<string>();

  /**
   * Checks each subdirectory that an event needs. A missing bus passes, since the first event creates it.
   *
   * @param hasFailed whether a write has failed since the last check that passed
   * @throws {Error} The system's error, if a file cannot be written.
   */
  async check(busPath: string, hasFailed: boolean): Promise<void> {
    const busInfo = ignoreNotFound(() => Deno.statSync(busPath));
    if (busInfo === undefined) return;
    const isSuspect = hasFailed || hasNoFreeBlock(busPath);
    // Readers watch `events/`. With `tmp/` first, it usually needs no file.
    for (const part of ["tmp", "events", "headers", "via"] as const) {
      const info = ignoreNotFound(() => checkSubdirectory(busPath, part));
      const { dev, uid, gid, mode } = info ?? busInfo;
      const kind = `${dev} ${uid} ${gid} ${mode}`;
      if (!isSuspect && this.#writableKinds.has(kind)) continue;
      // The probe's file would hide a step of the clock.
      if (part === "events") new DirectoryClock({ path: busPath, name: busPath }).detectStep();
      await writeProbeFile(info === undefined ? busPath : `${busPath}/${part}`, { sync: hasFailed });
      this.#writableKinds.add(kind);
    }
  }
}
