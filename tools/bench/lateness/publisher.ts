/** Processes that publish bursts: `ollie pub --lines`, and a program that only creates and renames files. */
import { sleep } from "../interrupt.ts";
import { RUN } from "../measure.ts";
import { OLLIE } from "../ollie.ts";

/** The program that publishes. */
export type Publishing = "ollie pub" | "foreign";

/** Number of events in a burst, and time between two bursts in milliseconds. */
export const BURST = 300;
export const BURST_MS = 200;

const FOREIGN_WRITER = new URL("foreign_writer.ts", import.meta.url).pathname;

/** A running publisher. It dates each event when it publishes it. */
export class Publisher implements AsyncDisposable {
  readonly #child: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;

  /**
   * Starts the process.
   *
   * @param publishing the program
   * @param bus the directory
   * @param topic the topic of all its events
   */
  constructor(publishing: Publishing, bus: string, topic: string) {
    const [program, ...args] = publishing === "ollie pub"
      ? [...OLLIE, "pub", "--lines", bus, topic]
      : [...RUN, FOREIGN_WRITER, bus, topic];
    this.#child = new Deno.Command(program, { args, stdin: "piped", stdout: "null", stderr: "inherit" }).spawn();
    this.#input = this.#child.stdin.getWriter();
  }

  /**
   * Publishes some events at once.
   *
   * @param count their number
   */
  async publish(count: number): Promise<void> {
    await this.#input.write(new TextEncoder().encode("a line of some thirty characters\n".repeat(count)));
  }

  /**
   * Publishes bursts for a while.
   *
   * @param seconds the duration
   * @returns the number of published events
   */
  async bursts(seconds: number): Promise<number> {
    const count = Math.round(seconds * 1000 / BURST_MS);
    const began = performance.now();
    for (let i = 0; i < count; i++) {
      await sleep(began + i * BURST_MS - performance.now());
      await this.publish(BURST);
    }
    return count * BURST;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#input.close().catch(() => {});
    await this.#child.status;
  }
}
