/** The other programs with which the benchmarks compare Ollie. */
import { execute } from "./measure.ts";
import { has } from "./server.ts";

/** The directory of the scripts that run these programs. */
export const PEERS = new URL("peers", import.meta.url).pathname;

/**
 * Installs npm packages. All runs share them, since some are large.
 *
 * @param packages names with versions, such as `bun@1.4.5`
 * @returns the directory; `undefined` if Node or npm is missing or fails
 */
export async function installPeers(...packages: readonly string[]): Promise<string | undefined> {
  if (!has("node") || !has("npm")) return undefined;
  const caches = Deno.env.get("XDG_CACHE_HOME") ?? `${Deno.env.get("HOME")}/.cache`;
  const path = `${caches}/ollie-bench`;
  try {
    await execute(["npm", "install", "--silent", "--no-fund", "--no-audit", "--prefix", path, ...packages]);
  } catch {
    return undefined;
  }
  return path;
}
