/** A bus whose events, gaps and errors a test gives to each subscription. */
import { MemoryBus, type RawEvent, type RawSubscribeOptions } from "../../../lib/backends/mod.ts";
import { PullSubscription, type ReaderOptions } from "../../../lib/core/bus/subscription/subscription.ts";

/** A subscription that returns the events and errors of the test. */
class Given extends PullSubscription {
  readonly #given: (RawEvent | Error)[] = [];
  #taken = Promise.withResolvers<void>();

  constructor(options: ReaderOptions) {
    super(options);
    this.markReady();
  }

  /** Resolves when the subscriber has handled all of them, and asks for more. */
  give(...given: (RawEvent | Error)[]): Promise<void> {
    this.#given.push(...given);
    this.#taken = Promise.withResolvers();
    this.wake();
    return this.#taken.promise;
  }

  protected take(): RawEvent | undefined {
    const next = this.#given.shift();
    if (next instanceof Error) throw next;
    if (next === undefined) this.#taken.resolve();
    return next;
  }

  protected release(): void {}
}

/** A bus whose subscriptions the test feeds. The first one is that of the hub. */
export class GivenBus extends MemoryBus {
  readonly given: Given[] = [];

  override subscribe(_filters: string | readonly string[], options: RawSubscribeOptions = {}): Given {
    const given = new Given(options);
    this.given.push(given);
    return given;
  }
}
