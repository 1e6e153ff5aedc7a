/** `ollie hub` as a process, with its counters, memory and open files. */
import { until } from "../../support/deadline.ts";
import { type Running, startListening } from "../../support/ollie.ts";
import { transportArguments } from "./transport.ts";

/** A running hub. It is killed at the end of the block. */
export class HubProcess implements AsyncDisposable {
  /** The process. */
  readonly running: Running;
  /** Its address: `http://127.0.0.1:PORT`, or `https:`. */
  readonly url: string;

  private constructor(running: Running, url: string) {
    this.running = running;
    this.url = url;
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

  /** Its port. */
  get port(): number {
    return Number(new URL(this.url).port);
  }

  /**
   * Returns the value of a metric. If it has one for each kind of client, this is the value for WebSockets.
   *
   * @param name the name of the metric, without `ollie_`
   */
  async metric(name: string): Promise<number> {
    const text = await (await fetch(`${this.url}/metrics`)).text();
    const [, value] = new RegExp(`^ollie_${name}(?:{kind="websocket"})? (\\S+)$`, "m").exec(text) ?? [];
    if (value === undefined) throw new Error(`there is no metric ollie_${name}`);
    return Number(value);
  }

  /** Waits until a metric has a value. */
  async untilMetric(name: string, value: number): Promise<void> {
    await until(`ollie_${name} ${value}`, async () => await this.metric(name) === value);
  }

  /**
   * Returns its private memory in bytes. The pages of its executable do not count: it shares them with other processes,
   * and the system can free them.
   */
  get memory(): number {
    const status = Deno.readTextFileSync(`/proc/${this.running.pid}/status`);
    return Number(/RssAnon:\s+(\d+) kB/.exec(status)?.[1]) * 1024;
  }

  /** Returns its processor time in seconds. */
  get processorTime(): number {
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
  Deno.writeTextFileSync(`${directory}/tokens`, "s3cret ana\nl1mited bob sub=color\n");
  return await HubProcess.start("--tokens", `${directory}/tokens`, ...args, `${directory}/bus`);
}
