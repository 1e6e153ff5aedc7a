/**
 * The view of the page as the end of its URL, so that a link shows the same view:
 * `#search=red&topic=color.wall&since=2026-12-01T08:00:00.000Z`.
 *
 * @module
 */
import { parseTime } from "../../platform/time/parse.ts";

/** The time of the listed events: ISO 8601, UTC. The latest events, as they are published, have neither member. */
export interface Period {
  /** The time from which on the page shows events. */
  readonly since: string | undefined;
  /** The time before which they end. */
  readonly until: string | undefined;
}

/** The view of the page. */
export interface View extends Period {
  /** The text of the search field. */
  readonly search: string;
  /** The only topic of which it shows events, if there is one. */
  readonly topic: string | undefined;
}

/**
 * Reads the end of a URL. A time that cannot be read counts as none. `10m` stands for ten minutes ago.
 *
 * @param hash the end, from its # on
 */
export function parseViewHash(hash: string): View {
  const parameters = new URLSearchParams(hash.slice(1));
  return {
    search: parameters.get("search") ?? "",
    topic: parameters.get("topic") || undefined,
    since: parseTime(parameters.get("since") ?? ""),
    until: parseTime(parameters.get("until") ?? ""),
  };
}

/** Formats the end of a URL: the inverse of {@linkcode parseViewHash}. */
export function formatViewHash({ search, topic, since, until }: View): string {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries({ search, topic, since, until })) if (value) parameters.set(name, value);
  return `#${parameters}`;
}
