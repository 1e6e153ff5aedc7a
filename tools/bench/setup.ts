/** Describes the setup of a run: the machine, Deno, and the versions of the programs with which it compares Ollie. */
import { cpus } from "node:os";
import { findBuildDeno } from "../release/program.ts";
import { execute, getScratchRoot } from "./measure.ts";
import { CELERY, DRAMATIQ, HONKER, HUEY, NATS_SERVER, NPM_PACKAGES } from "./peers.ts";

/** Commands that print the version of a peer or of its runtime. */
const VERSION_COMMANDS = [
  ["go", "version"],
  ["ntfy", "--help"],
  ...[NATS_SERVER, "redis-server", "node", "python3", "chromium"].map((program) => [program, "--version"]),
];

/** Returns the description as a list in Markdown. */
export async function describeSetup(): Promise<string> {
  const fileSystem = await execute(["df", "--output=fstype", getScratchRoot()]);
  const packages = [...NPM_PACKAGES, HUEY, CELERY, DRAMATIQ, HONKER].map((name) =>
    name.replace(/(\[\w+\])?(@|==)(?=[\d.]+$)/, " ")
  );
  return [
    `- ${cpus()[0].model}, ${navigator.hardwareConcurrency} cores.`,
    `- The executable has Deno ${await readBuildVersion()}. Programs that import Ollie run on Deno ${Deno.version.deno}.`,
    `- Files on ${fileSystem.trim().split("\n").at(-1)}.`,
    `- Peers: ${[...await Promise.all(VERSION_COMMANDS.map(readVersion)), ...packages].join(", ")}.`,
  ].join("\n");
}

/** Returns the line that dates a table, since later runs may measure only some parts. */
export function describeDate(): string {
  return `Measured on ${Temporal.Now.plainDateISO("UTC")}, on ${cpus()[0].model}.`;
}

/** An executable has the Deno that compiles it. */
async function readBuildVersion(): Promise<string> {
  return (await readVersion([findBuildDeno(), "--version"])).split(" ").at(-1) ?? "";
}

async function readVersion(command: readonly string[]): Promise<string> {
  // The parts that need a missing program fail; the others still run.
  const output = await execute(command, { stderr: "null" }).catch(() => "");
  return `${command[0]} ${/\d+(\.\d+)+/.exec(output)?.[0] ?? "missing"}`;
}
