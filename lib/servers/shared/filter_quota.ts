/**
 * Limits the number of filters that all clients have together. Each takes a kilobyte or more, so without a limit, a few
 * hundred clients could exhaust the server's memory. The quota refuses a filter that does not fit, and keeps all
 * others.
 *
 * @module
 */
import { createCeilingWarning } from "../../platform/runtime/memory_ceilings.ts";
import { throttleLog } from "../../platform/runtime/throttle_log.ts";
import { realTime } from "../../platform/time/clock.ts";
import type { Usage } from "../auth/usage.ts";

/** Number of filters that each client may have beyond the maximum, so that greedy clients lock out no others. */
export const GUARANTEED_FILTERS = 16;

/** A client that has filters. */
export interface FilterOwner {
  /** Number of the client's filters. */
  readonly filters: number;
  /** The client's user, if that user has limits. */
  readonly user?: Pick<Usage, "maxFilters"> | undefined;
}

/** Options of a {@linkcode FilterQuota}. */
export interface FilterQuotaOptions {
  /** Maximum number of filters of all clients. */
  readonly max: number;
  /** Maximum number of filters of one client. `@default {Infinity}` */
  readonly maxPerClient?: number;
  /** Returns all clients. */
  readonly owners: () => Iterable<FilterOwner>;
  /** Receives each kind of refusal, at most once a minute. */
  readonly log?: (message: string) => void;
}

/** The reason for refusing filters. */
export interface FilterRefusal {
  /** Whether they may fit once other clients have fewer. */
  readonly isTemporary: boolean;
  /** The message for the client. */
  readonly message: string;
}

/** The filters of one server. */
export class FilterQuota {
  readonly #options: FilterQuotaOptions;
  readonly #log: ReturnType<typeof throttleLog>;
  readonly #warnFull: () => void;
  /** Upper bounds of the filters of all clients, and of each user. Only a recount finds those that were removed. */
  #total = 0;
  #totalByUser = new WeakMap<object, number>();
  #hasJustRecounted = false;

  constructor(options: FilterQuotaOptions) {
    this.#options = options;
    this.#log = throttleLog(options.log ?? (() => {}));
    this.#warnFull = createCeilingWarning("filters", options.log);
  }

  /**
   * Counts filters that a client is about to add. It must add them before any other client asks.
   *
   * @returns why they do not fit; `undefined` if they do
   */
  admit(owner: FilterOwner, count: number): FilterRefusal | undefined {
    const { maxPerClient = Infinity } = this.#options;
    if (owner.filters + count > maxPerClient) {
      const message = `a connection may subscribe to ${maxPerClient} filters, and no more`;
      this.#log("client", `refused a subscription: ${message}; for more, raise --max-subscriptions`);
      return { isTemporary: false, message };
    }
    if (
      count > 0 && owner.filters + count > GUARANTEED_FILTERS && this.#findExceededLimit(owner, count) !== undefined
    ) {
      this.#recount();
      const limit = this.#findExceededLimit(owner, count);
      if (limit === "server") {
        this.#warnFull();
        return { isTemporary: true, message: "the clients of this server have too many filters; retry later" };
      }
      if (limit === "user") {
        const message = `the connections of a user may have ${owner.user?.maxFilters} filters together`;
        this.#log("user", `refused a subscription: ${message}; this limit grows with --limit connections`);
        return { isTemporary: true, message };
      }
    }
    this.#add(owner, count);
  }

  #findExceededLimit({ user, filters }: FilterOwner, count: number): "server" | "user" | undefined {
    // A single client may have as many filters as the server allows each.
    const userTotal = (user && this.#totalByUser.get(user)) ?? 0;
    if (user !== undefined && userTotal > filters && userTotal + count > user.maxFilters) return "user";
    return this.#total + count > this.#options.max ? "server" : undefined;
  }

  #recount(): void {
    // A packet can have thousands of filters, and a server thousands of clients.
    if (this.#hasJustRecounted) return;
    this.#hasJustRecounted = true;
    realTime.queueMicrotask(() => this.#hasJustRecounted = false);
    this.#total = 0;
    this.#totalByUser = new WeakMap();
    for (const owner of this.#options.owners()) this.#add(owner, owner.filters);
  }

  #add({ user }: FilterOwner, count: number): void {
    this.#total += count;
    if (user !== undefined) this.#totalByUser.set(user, (this.#totalByUser.get(user) ?? 0) + count);
  }
}
