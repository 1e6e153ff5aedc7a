/**
 * A server's bus, for a subcommand that asks once and exits. A bus reconnects and repeats its requests for as long as
 * its server is away, which suits `ollie sub` and `ollie work`. A script that runs `ollie pub` needs an error instead.
 *
 * @module
 */
import { AbstractBus } from "../../bus/abstract_bus.ts";
import { withoutSecrets } from "../../bus/address.ts";
import type { Bus, Published, PublishOptions, SubscribeOptions, Subscription } from "../../bus/bus.ts";
import { BusError } from "../../bus/errors.ts";
import { timeAt } from "../../bus/event/time.ts";
import type { WorkGroups } from "../../bus/work.ts";
import { findBackend } from "../../backends/registry.ts";
import { awaitAnswer, isTimeout, NO_ANSWER } from "../../internal/network/answer_timeout.ts";

/** A payload gets the timeout once more for each so many bytes, since a slow network takes long to send them. */
const BYTES_PER_TIMEOUT = 256 * 1024;

/** A bus on which each wait for the server has the timeout. */
export class OneShotBus extends AbstractBus {
  readonly groups: Bus["groups"];
  readonly later: Bus["later"];
  readonly #bus: Bus;
  readonly #address: string;
  readonly #reopen: () => Promise<Bus>;
  #isSilent = false;

  /**
   * @param bus the bus of a server, which closes with this one
   * @param address its address, for errors
   * @param reopen opens the same bus with a connection of its own
   */
  constructor(bus: Bus, address: string, reopen: () => Promise<Bus>) {
    super();
    this.#reopen = reopen;
    this.#bus = bus;
    this.#address = withoutSecrets(address);
    this.later = bus.later;
    // The other backends limit each of the requests that one call may take.
    this.groups = bus.groups && findBackend(address).name === "9p" ? this.#limitGroups(bus.groups) : bus.groups;
  }

  get noStream(): string | undefined {
    return this.#bus.noStream;
  }

  publish(topic: string, payload: Uint8Array | string, options?: PublishOptions): Promise<Published> {
    let bytes = payload.length;
    return this.#limit(
      "publish to",
      this.#bus.publish(topic, payload, options),
      () => (bytes -= BYTES_PER_TIMEOUT) > 0,
    );
  }

  identity(): Promise<string> {
    return this.#limit("identify", this.#bus.identity());
  }

  protected async closeBackend(): Promise<void> {
    await this.#unlessSilent(this.#bus.close());
  }

  protected subscribeTo(filters: readonly string[], options: SubscribeOptions): Subscription {
    const events = this.#bus.subscribe(filters, { ...options, cursor: undefined, ack: undefined });
    const { until } = options;
    const isStored = until === "now" || (until !== undefined && until.before <= timeAt(Date.now()));
    const limit = <Answer>(answer: Promise<Answer>, isAlive?: () => Promise<boolean>) => {
      // A bus may search through many events that do not match.
      let { position } = events;
      const hasMoved = () => position !== (position = events.position);
      return this.#limit("read the events of", answer, async () => hasMoved() || await isAlive?.() === true);
    };
    const nextStored = async () => {
      await subscription.ready;
      // A large event on a slow network shows no progress until it is complete.
      return await limit(events.next(), () => this.#probe(filters));
    };
    let ready: Promise<void> | undefined;
    const subscription: Subscription = {
      get ready() {
        return ready ??= limit(events.ready);
      },
      get position() {
        return events.position;
      },
      get caughtUp() {
        return events.caughtUp;
      },
      next: () => isStored ? nextStored() : events.next(),
      ack: (event) => events.ack(event),
      return: async () => {
        await this.#unlessSilent(events.return());
        return { done: true, value: undefined };
      },
      [Symbol.asyncIterator]: () => subscription,
      [Symbol.asyncDispose]: () => this.#unlessSilent(events.return()),
    };
    return subscription;
  }

  /** Each member of the groups is a method that returns a promise. */
  #limitGroups(groups: WorkGroups): WorkGroups {
    return new Proxy(groups, {
      get: (target, name) => (...args: unknown[]) =>
        this.#limit("use the work groups of", Reflect.get(target, name).apply(target, args)),
    });
  }

  /** Whether the server answers a subscription on another connection. */
  async #probe(filters: readonly string[]): Promise<boolean> {
    const bus = await this.#reopen();
    try {
      await awaitAnswer(bus.subscribe(filters).ready);
      return true;
    } catch {
      return false;
    } finally {
      bus.close().catch(() => {});
    }
  }

  /** @param isAlive is asked when the time is up. If it returns true, the time begins again */
  async #limit<Answer>(action: string, answer: Promise<Answer>, isAlive?: () => boolean | Promise<boolean>) {
    for (;;) {
      try {
        return await awaitAnswer(answer);
      } catch (error) {
        if (!isTimeout(error)) throw error;
        if (await isAlive?.()) continue;
        this.#isSilent = true;
        throw new BusError(`cannot ${action} ${this.#address}: ${NO_ANSWER}`, { cause: error });
      }
    }
  }

  /** Waits for a cleanup, unless it would wait for the server again. */
  async #unlessSilent(cleanup: Promise<unknown>): Promise<void> {
    if (this.#isSilent) cleanup.catch(() => {});
    else await cleanup;
  }
}
