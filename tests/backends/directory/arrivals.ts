/** Events that arrive with old names, and a client that resumes among them. */
import assert from "node:assert/strict";
import type { DirectoryBus, RawSubscribeOptions } from "../../../lib/backends/mod.ts";
import { formatName } from "../../../lib/backends/store/event_name.ts";
import { systemClock } from "../../../lib/platform/time/clock.ts";
import { within } from "../../support/deadline.ts";
import { resumeAt } from "./reported_gaps.ts";

/** Moves events with any date into a directory. */
export class Arriving {
  readonly path: string;
  readonly names: string[] = [];

  constructor(path: string) {
    this.path = path;
    for (const part of ["tmp", "events"]) Deno.mkdirSync(`${path}/${part}`, { recursive: true });
  }

  /** Adds an event that is dated a number of milliseconds ago. Returns its name. */
  arrive(age: number, topic = "n"): string {
    let name;
    // The clock may repeat a time.
    do name = formatName(systemClock() - BigInt(age) * 1_000_000n, topic); while (this.names.includes(name));
    Deno.writeTextFileSync(`${this.path}/tmp/${name}`, "");
    Deno.renameSync(`${this.path}/tmp/${name}`, `${this.path}/events/${name}`);
    this.names.push(name);
    return name;
  }
}

/** A client that subscribes again and again. It only remembers its position. */
export class Client {
  #from: NonNullable<RawSubscribeOptions["from"]> = "start";
  readonly received: string[] = [];

  /** Reads a number of events, or up to an event with a topic. */
  async read(bus: DirectoryBus, until: number | string): Promise<void> {
    await using subscription = bus.subscribe(">", { from: this.#from, resumable: true });
    for (let count = 0; count !== until; count++) {
      const { value } = await within(subscription.next(), `an event after ${this.received.length} others`);
      assert(value !== undefined);
      this.received.push(value.id);
      this.#from = resumeAt(subscription);
      if (value.topic === until) return;
    }
  }
}
