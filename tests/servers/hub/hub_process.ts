/** `ollie hub` as a process, with its counters, memory and open files. */
import { type Running, startListening } from "../../support/ollie.ts";
import { ObservedHub } from "./observed_hub.ts";
import { transportArguments } from "./transport.ts";

/** A running hub. It is killed at the end of the block. */
export class HubProcess extends ObservedHub implements AsyncDisposable {
  /** The process. */
  readonly running: Running;

  private constructor(running: Running, url: string) {
    super(url);
    this.running = running;
  }

  /**
   * Starts a hub and waits until it listens. It uses a free port of 127.0.0.1, unless the arguments name another.
   *
   * @param args the arguments after `ollie hub`
   */
  static async start(...args: readonly string[]): Promise<HubProcess> {
    const listen = args.some((arg) => arg === "--listen" || arg === "-l") ? [] : ["--listen", "127.0.0.1:0"];
    const { running, address } = await startListening("hub", [...listen, ...transportArguments(), ...args]);
    return new HubProcess(running, address);
  }

  /**
   * Returns its private memory in bytes. The pages of its executable do not count: it shares them with other processes,
   * and the system can free them.
   */
  get memory(): number {
    const status = Deno.readTextFileSync(`/proc/${this.running.pid}/status`);
    return Number(/RssAnon:\s+(\d+) kB/.exec(status)?.[1]) * 1024;
  }

  /** Returns its CPU time in seconds. */
  get cpuSeconds(): number {
    const [user, system] = Deno.readTextFileSync(`/proc/${this.running.pid}/stat`).split(") ")[1].split(" ").slice(
      11,
      13,
    );
    return (Number(user) + Number(system)) / 100;
  }

  /** Returns the number of its open files and sockets. */
  get openFiles(): number {
    return [...Deno.readDirSync(`/proc/${this.running.pid}/fd`)].length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.running[Symbol.asyncDispose]();
  }
}

/** Starts a hub with two tokens: `s3cret` may do all, and `l1mited` may only subscribe to `color`. */
export async function hubWithTokens(directory: string, ...args: string[]): Promise<HubProcess> {
  Deno.writeTextFileSync(`${directory}/tokens`, "s3cret ana all\nl1mited bob sub=color\n");
  return await HubProcess.start("--tokens", `${directory}/tokens`, ...args, `${directory}/bus`);
}
