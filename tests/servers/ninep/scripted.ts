/** A bus that a test controls, so that it can fail at any moment. */
import { AbstractBus, RawEvent, type RawSubscribeOptions, type RawSubscription } from "../../../lib/backends/mod.ts";
import { PullSubscription, type ReaderOptions } from "../../../lib/core/bus/subscription/subscription.ts";
import { GapError, type Published } from "../../../mod.ts";

/** Returns an event of the topic `n`. */
export function event(id: string, payload: Uint8Array | string = id): RawEvent {
  const bytes = typeof payload === "string" ? new TextEncoder().encode(payload) : payload;
  return new RawEvent({ id, time: "2026-05-08T12:34:56.123456789Z", topic: "n", payload: bytes });
}

/** Returns a list of events and errors to each subscription, and publishes as the test decides. */
export class ScriptedBus extends AbstractBus {
  /** The start position of each subscription. */
  readonly asked: (RawSubscribeOptions["from"])[] = [];
  /** Number of events that subscribers have read. */
  taken = 0;
  /** The function that the test provides for `publish`. */
  override readonly publish: (topic: string, payload: Uint8Array | string) => Promise<Published>;
  readonly #scripts: (readonly (RawEvent | Error)[])[];

  /**
   * @param scripts a list for each subscription, in order; an error that ends the subscription is the last item
   * @param publish called for each event
   */
  constructor(
    scripts: readonly (readonly (RawEvent | Error)[])[] = [],
    publish: (topic: string, payload: Uint8Array | string) => Promise<Published> = () =>
      Promise.reject(new Error("the test does not publish")),
  ) {
    super();
    this.publish = publish;
    this.#scripts = [...scripts];
  }

  protected override subscribeTo(_filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    this.asked.push(options.from);
    return new ScriptedSubscription(this.#scripts.shift() ?? [], options, () => this.taken++);
  }

  override identity(): Promise<string> {
    return Promise.reject(new Error("the test does not use it"));
  }

  protected override closeBackend(): Promise<void> {
    return Promise.resolve();
  }
}

class ScriptedSubscription extends PullSubscription {
  readonly #script: (RawEvent | Error)[];
  readonly #onTake: () => void;
  #position: string | undefined;

  constructor(script: readonly (RawEvent | Error)[], options: ReaderOptions, onTake: () => void) {
    super(options);
    this.#script = [...script];
    this.#onTake = onTake;
    this.markReady();
  }

  /** The id of the last event, or of the last one in a gap. */
  override get position(): string | undefined {
    return this.#position;
  }

  protected take(): RawEvent | undefined {
    const next = this.#script.shift();
    if (next === undefined) return undefined;
    this.#onTake();
    if (next instanceof GapError) this.#position = next.until.id;
    if (next instanceof Error) throw next;
    this.#position = next.id;
    return next;
  }

  protected release(): void {}
}
