/**
 * The option `--memory` of the servers.
 *
 * @module
 */
import { detectMemory } from "../../platform/runtime/memory_ceilings.ts";
import { UsageError } from "../errors.ts";
import { parseBytes } from "./quantity.ts";

/** The definition of `--memory`. */
export const MEMORY_OPTION = {
  memory: {
    value: "BYTES",
    help: "size all limits for BYTES of memory, 512M to 4G (default: the cgroup's limit, or half the machine)",
  },
} as const;

/**
 * Returns the memory of a server in bytes. Call it before the process drops its permissions.
 *
 * @throws {UsageError} If the text is not a size.
 */
export function parseMemory(text: string | undefined): number {
  if (text === undefined) return detectMemory();
  // A number without a unit is usually meant as megabytes, and would lower all limits in silence.
  if (!/^\d+[MG]|^\d{9,}/i.test(text)) throw new UsageError(`--memory takes a size such as 512M or 2G, not "${text}"`);
  return parseBytes(text, "--memory");
}
