/**
 * One result of `ollie doctor`.
 *
 * @module
 */

/** How serious a result is: `ok`, `note` for a limit that an operator should know, `problem` for a fault to repair. */
export type Level = "ok" | "note" | "problem";

/** What a check says of a backup of either store. */
export const UNUSED_BACKUP = "it is a backup, whose schedules wait for a publisher, a worker, a server or ollie tick";

/** Result of one check. */
export interface Finding {
  /** Name of the check, in one word. */
  readonly check: string;
  /** Severity of the result. */
  readonly level: Level;
  /** The observation, as a sentence. */
  readonly found: string;
  /** Advice for the operator; absent at the level `ok`. */
  readonly remedy?: string;
}

/** Returns the result of a check that has found no fault. */
export function ok(check: string, found: string): Finding {
  return { check, level: "ok", found };
}

/** Returns a fault. */
export function problem(check: string, found: string, remedy: string): Finding {
  return { check, level: "problem", found, remedy };
}

/** Returns a limit that an operator should know. */
export function note(check: string, found: string, remedy: string): Finding {
  return { check, level: "note", found, remedy };
}

/**
 * Reports an error as a problem.
 *
 * @param error the error's message, `REASON` or `REASON; REMEDY`
 * @param defaultRemedy the remedy if the error has none
 */
export function errorToFinding(check: Finding["check"], error: string, defaultRemedy: string): Finding {
  const [found, ...remedies] = error.split("; ");
  return problem(check, found, remedies.join("; ") || defaultRemedy);
}
