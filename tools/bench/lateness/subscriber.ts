/** Runs `ollie sub` and records how late each event arrives. */
import { parseName } from "../../../lib/backends/directory/name.ts";
import { systemClock } from "../../../lib/bus/event/time.ts";
import { sleep } from "../interrupt.ts";
import { readLines } from "../lines.ts";
import { OLLIE } from "../ollie.ts";
import { Publisher } from "./publisher.ts";

/** The topic of events that show whether the subscription has begun. */
const PROBE = "probe";
const PROBE_MS = 100;

/** Maximum time to wait for events after the last one was published, in milliseconds. */
const PATIENCE_MS = 60_000;

/** A process of `ollie sub` that prints only new events. */
export class Subscriber implements AsyncDisposable {
  readonly #child: Deno.ChildProcess;
  readonly #reading: Promise<void>;
  /** Lateness of each event in milliseconds, by topic. */
  readonly #lateness = new Map<string, number[]>();
  readonly #names: string[] = [];
  #exited = false;

  private constructor(address: string) {
    const [program, ...args] = [...OLLIE, "sub", "-m", "-n", "-f", "json", address];
    this.#child = new Deno.Command(program, { args, stdin: "null", stdout: "piped", stderr: "inherit" }).spawn();
    this.#reading = this.#read();
  }

  /**
   * Starts a subscriber, and waits until it has printed an event.
   *
   * @param address the bus that it subscribes to
   * @param bus the directory of that bus
   */
  static async start(address: string, bus: string): Promise<Subscriber> {
    const subscriber = new Subscriber(address);
    await using probe = new Publisher("foreign", bus, PROBE);
    // Publish until an event arrives. Only -v reports the start of the subscription, but it also prints each id on
    // standard error, which takes time.
    while (subscriber.#of(PROBE).length === 0) {
      await probe.publish(1);
      await subscriber.#wait(PROBE_MS);
    }
    return subscriber;
  }

  /** Its process id. */
  get pid(): number {
    return this.#child.pid;
  }

  /** The names of all events that have arrived. */
  get names(): readonly string[] {
    return this.#names;
  }

  /**
   * Waits until some events have arrived, or a minute has passed.
   *
   * @param topic the topic of the events
   * @param count their number
   * @returns the lateness of each in milliseconds; fewer than `count` if some did not arrive
   */
  async lateness(topic: string, count: number): Promise<readonly number[]> {
    const end = performance.now() + PATIENCE_MS;
    while (this.#of(topic).length < count && performance.now() < end) await this.#wait(10);
    return this.#of(topic);
  }

  async #wait(milliseconds: number): Promise<void> {
    await sleep(milliseconds);
    if (this.#exited) throw new Error("ollie sub exited");
  }

  #of(topic: string): number[] {
    let lateness = this.#lateness.get(topic);
    if (lateness === undefined) this.#lateness.set(topic, lateness = []);
    return lateness;
  }

  async #read(): Promise<void> {
    await readLines(this.#child.stdout, (lines) => {
      const now = Number(systemClock() / 1000n) / 1000;
      for (const line of lines) {
        const { id, topic } = JSON.parse(line);
        this.#of(topic).push(now - millisecondsOf(id));
        this.#names.push(id);
      }
    });
    this.#exited = true;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      this.#child.kill("SIGKILL");
    } catch {
      // The process has exited by itself.
    }
    await this.#child.status;
    await this.#reading;
  }
}

/** Returns the date of an event in milliseconds since 1970, to the microsecond. */
function millisecondsOf(name: string): number {
  const time = parseName(name)?.time ?? "";
  const second = Date.parse(`${time.slice(0, 19)}Z`);
  return second + Number(time.slice(20, 29)) / 1e6;
}
