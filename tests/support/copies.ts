/** The options with which links and imports publish copies. */
import type { RawPublishOptions } from "../../lib/backends/mod.ts";

/**
 * Returns the options of a copy.
 *
 * @param id the id at its origin as JSON. By default, it is one of Ollie's, which follows from the time
 */
export function toCopy(options: RawPublishOptions & { time: string }, id?: string): RawPublishOptions {
  const { time, via, headers } = options;
  const origin = `${time} ${via?.[0] ?? "-"} ${id ?? (headers ? "headed" : "plain")}`;
  return { ...options, headers: { ...headers, "copy-of": origin } };
}
