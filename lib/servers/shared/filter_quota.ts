/**
 * Limits the number of filters that all clients have together. Each takes about a kilobyte, so without a limit, a few
 * hundred clients could exhaust the server's memory.
 *
 * @module
 */
import { Quota } from "../../platform/runtime/memory_budget.ts";
import type { Visitor } from "../auth/visitor.ts";

/** The reason for the client whose connection is closed. */
export const FILTER_QUOTA_REASON = "the clients of this hub have too many filters, and this one has the most";

/** A client that has filters. */
export interface FilterOwner {
  /** Number of the client's filters. */
  readonly filters: number;
  /** The client's user, if that user has limits. */
  readonly user?: Visitor["user"];
  /** Closes the client's connection, which drops its filters. */
  dropFilters(): void;
}

/** The filters of one server. */
export class FilterQuota extends Quota<FilterOwner> {
  /**
   * @param max maximum number of filters; the total may exceed it by 1 %
   * @param owners returns all clients
   */
  constructor(max: number, owners: () => Iterable<FilterOwner>) {
    super({
      max,
      clients: owners,
      measureUsage: ({ filters }) => filters,
      findUser: ({ user }) => user,
      findUserMax: ({ user }) => user?.maxFilters,
      drop: (owner) => owner.dropFilters(),
    });
  }
}
