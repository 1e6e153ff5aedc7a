/**
 * The option `--memory` of the servers.
 *
 * @module
 */
import { detectMemory } from "../../platform/runtime/memory_ceilings.ts";
import { parseBytes } from "./quantity.ts";

/** The definition of `--memory`. */
export const MEMORY_OPTION = {
  memory: {
    value: "BYTES",
    help: `size the limits on all clients for BYTES of memory, from 512M to 4G (default: the limit of the container, or
half of the machine)`,
  },
} as const;

/**
 * Returns the memory of a server in bytes. Call it before the process drops its permissions.
 *
 * @throws {UsageError} If the text is not a size.
 */
export function parseMemory(text: string | undefined): number {
  return text === undefined ? detectMemory() : parseBytes(text, "--memory");
}
