/** The other programs with which the benchmarks compare Ollie. All runs share their packages, since some are large. */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { fileURLToPath } from "node:url";
import { execute } from "./measure.ts";
import { hasProgram } from "./server.ts";

/** The directory of the scripts that run these programs. */
export const PEERS_DIRECTORY = fileURLToPath(new URL("peers", import.meta.url));

/** The peers from npm, and the clients of Redis that they use. */
export const NPM_PACKAGES = [
  "bun@1.5.0",
  "bullmq@6.9.14",
  "ioredis@6.2.0",
  "socket.io@4.8.4",
  "@socket.io/redis-streams-adapter@0.3.1",
  "@redis/client@6.4.0",
];

/** The current release of nats-server, which `.ci/install` builds. */
export const NATS_SERVER = "nats-server-current";

/** The peers from PyPI. */
export const HUEY = "huey==3.6.3";
export const CELERY = "celery[redis]==5.7.0";
export const DRAMATIQ = "dramatiq[redis]==2.2.1";
export const HONKER = "honker==0.2.4";

const CACHE_DIRECTORY = `${Deno.env.get("XDG_CACHE_HOME") ?? `${homedir()}/.cache`}/ollie-bench`;

/**
 * Checks that programs are installed.
 *
 * @throws {Error} If one is missing.
 */
export function requirePrograms(...programs: readonly string[]): void {
  const missing = programs.find((program) => !hasProgram(program));
  if (missing !== undefined) throw new Error(`cannot run ${missing}: it is not in PATH; install it`);
}

/** Installs {@linkcode NPM_PACKAGES} if they are missing. Returns the directory that has their `node_modules`. */
export async function installNpmPackages(): Promise<string> {
  requirePrograms("node", "npm");
  const options = ["--silent", "--no-fund", "--no-audit", "--prefer-offline", "--prefix", CACHE_DIRECTORY];
  await execute(["npm", "install", ...options, ...NPM_PACKAGES]);
  return CACHE_DIRECTORY;
}

/** Installs a package from PyPI if it is missing. Returns the directory for `PYTHONPATH`. */
export async function installPythonPackage(requirement: string): Promise<string> {
  requirePrograms("python3");
  // Dramatiq finds its scripts by a pattern, in which brackets are special.
  const path = `${CACHE_DIRECTORY}/${requirement.replace(/\[.*\]/, "")}`;
  const options = ["--quiet", "--root-user-action=ignore", "--target", path];
  if (!existsSync(path)) await execute(["python3", "-m", "pip", "install", ...options, requirement]);
  return path;
}
