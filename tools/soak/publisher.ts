/** A publisher that may be killed, and whose acknowledgements are recorded. */
import { sleep } from "../bench/interrupt.ts";
import type { Ledger } from "./ledger.ts";
import { SupervisedProcess } from "./supervised.ts";

/** Maximum time to wait for a burst, in milliseconds. */
const BURST_TIMEOUT_MS = 30_000;

/** A publisher. */
export class Publisher {
  readonly process: SupervisedProcess;
  /** Number of the publisher's acknowledged events. */
  acknowledged = 0;
  #lines = 0;

  /**
   * @param name the publisher's name in the report
   * @param command a command that publishes each line of its input and prints the id of each event
   * @param ledger records the events
   */
  constructor(name: string, command: readonly string[], ledger: Ledger) {
    this.process = new SupervisedProcess({
      name,
      command: () => command,
      onLine: (id) => {
        this.acknowledged++;
        ledger.record(id);
      },
      // These lines appear while a server is down.
      onErrorLine: () => true,
      readsInput: true,
    });
  }

  /**
   * Writes some lines to publish.
   *
   * @param prefix returns the start of each line
   */
  async publish(count: number, prefix: () => string = () => ""): Promise<void> {
    let text = "";
    for (let i = 0; i < count; i++) text += `${prefix()} ${this.process.name} ${this.#lines++}\n`;
    await this.process.write(text);
  }

  /** Publishes many events at once. Waits until all exist, the process is killed, or half a minute has passed. */
  async publishBurst(count: number): Promise<void> {
    const goal = this.acknowledged + count;
    const { kills } = this.process;
    const end = performance.now() + BURST_TIMEOUT_MS;
    await Promise.race([this.publish(count), sleep(BURST_TIMEOUT_MS)]);
    while (this.acknowledged < goal && kills === this.process.kills && performance.now() < end) await sleep(20);
  }
}
