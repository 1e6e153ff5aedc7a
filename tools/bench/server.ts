/**
 * A server to measure, and its load. If the machine has two cores and `taskset`, the server uses one and the load the
 * other.
 */
import { OLLIE } from "../../tests/support/ollie.ts";
import { readCpuMs, readMemoryMb } from "./process.ts";

/** The core for servers. */
const SERVER_CORE = 0;

/** The core for the programs that load them. */
export const LOAD_CORE = 1;

/** Whether a server is pinned to a core. */
export type Cores = "one core" | "any core";

/** Returns whether a program exists. */
export function hasProgram(program: string): boolean {
  return new Deno.Command("sh", { args: ["-c", `command -v ${program}`], stdout: "null" }).outputSync().success;
}

/** Returns a command that runs on one core, if `taskset` exists. */
export function pinToCore(core: number, command: readonly string[], cores: Cores = "one core"): string[] {
  return cores === "one core" && navigator.hardwareConcurrency > 1 && hasProgram("taskset")
    ? ["taskset", "-c", `${core}`, ...command]
    : [...command];
}

/** Starts a server of Ollie, such as `hub`, on the core for servers. */
export function startOllie(...args: readonly string[]): Promise<Server> {
  return Server.start([...OLLIE, ...args], "stderr");
}

/** A running server that has reported its address. */
export class Server implements AsyncDisposable {
  /** The server's port, if it has printed one. */
  readonly port: number;
  readonly #child: Deno.ChildProcess;
  readonly #output: ReadableStream<Uint8Array>;

  private constructor(child: Deno.ChildProcess, output: ReadableStream<Uint8Array>, port: number) {
    this.#child = child;
    this.#output = output;
    this.port = port;
  }

  static async start(
    command: readonly string[],
    logStream: "stdout" | "stderr",
    env = {},
    cores: Cores = "one core",
  ): Promise<Server> {
    const [program, ...args] = pinToCore(SERVER_CORE, command, cores);
    const child = new Deno.Command(program, {
      args,
      env,
      stdin: "null",
      stdout: logStream === "stdout" ? "piped" : "null",
      stderr: logStream === "stderr" ? "piped" : "inherit",
    }).spawn();
    const output = child[logStream];
    const reader = output.getReader();
    let log = "";
    while (!/listening.*\n/i.test(log)) {
      const { value, done } = await reader.read();
      if (done) throw new Error(`cannot start ${command.join(" ")}: it exited before it listened\n${log}`);
      log += new TextDecoder().decode(value);
    }
    reader.releaseLock();
    return new Server(child, output, Number(/listening.*? on \S*:(\d+)/i.exec(log)?.[1]));
  }

  /** The server's process id. `taskset` keeps the same process. */
  get pid(): number {
    return this.#child.pid;
  }

  /** The server's current memory in MB. */
  get memory(): number {
    // `taskset` keeps the same process.
    return readMemoryMb(this.#child.pid);
  }

  /** The server's CPU time so far, in milliseconds. */
  get cpu(): number {
    return readCpuMs(this.#child.pid);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGTERM");
    await this.#output.cancel();
    await this.#child.status;
  }
}
