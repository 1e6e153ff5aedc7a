/**
 * Describes the setup of a benchmark: the machine, Deno, and the versions of the programs with which it compares Ollie.
 */
import { ROOT } from "../release/program.ts";
import { BUN } from "./hub.ts";
import { SOCKET_IO } from "./redis.ts";
import { BULLMQ, HUEY } from "./work.ts";

/**
 * The programs that each benchmark uses: commands that print a version, packages with their version, and packages of
 * `deno.lock`, which begin with `npm:`.
 */
const PEERS: Readonly<Record<string, readonly string[]>> = {
  ninep: ["go version"],
  hub: ["npm:ws", BUN, "nats-server --version"],
  link: ["nats-server --version"],
  nats: ["nats-server --version", "npm:@nats-io/transport-node"],
  redis: ["redis-server --version", "npm:@redis/client", ...SOCKET_IO],
  work: ["python3 --version", HUEY, "node --version", BULLMQ, "redis-server --version"],
};

/**
 * Describes the present machine and the versions of the programs that a benchmark uses, such as
 * `Deno 2.9.6; AMD EPYC, 2 cores; files on tmpfs`.
 *
 * @param benchmark its name
 */
export async function describeSetup(benchmark: string): Promise<string> {
  const peers = await Promise.all((PEERS[benchmark] ?? []).map(describePeer));
  return [
    `Deno ${Deno.version.deno}`,
    `${processor()}, ${navigator.hardwareConcurrency} cores`,
    // The speed of a directory is that of its disk.
    `files on ${await output("stat", "-f", "-c", "%T", Deno.env.get("TMPDIR") ?? "/tmp")}`,
    ...new Set(peers),
  ].join("; ");
}

async function describePeer(peer: string): Promise<string> {
  if (peer.startsWith("npm:")) return `${peer.slice(4)} ${lockedVersion(peer)}`;
  const [program, ...args] = peer.split(" ");
  if (args.length === 0) return peer.replace(/(@|==)(?=[\d.]+$)/, " ");
  return `${program} ${/\d+(\.\d+)+/.exec(await output(program, ...args))?.[0]}`;
}

function lockedVersion(peer: string): string | undefined {
  const lock: { readonly specifiers: Readonly<Record<string, string>> } = JSON.parse(
    Deno.readTextFileSync(new URL("deno.lock", ROOT)),
  );
  return Object.entries(lock.specifiers).find(([specifier]) => specifier.startsWith(`${peer}@`))?.[1];
}

function processor(): string {
  try {
    return /^model name\s*: (.*)$/m.exec(Deno.readTextFileSync("/proc/cpuinfo"))?.[1].trim() ?? Deno.build.arch;
  } catch {
    // Only Linux has this file.
    return Deno.build.arch;
  }
}

/** Runs a command. Returns what it prints, or that it is missing. */
async function output(program: string, ...args: readonly string[]): Promise<string> {
  try {
    const { stdout } = await new Deno.Command(program, { args: [...args], stderr: "null" }).output();
    return new TextDecoder().decode(stdout).trim();
  } catch {
    return "missing";
  }
}
