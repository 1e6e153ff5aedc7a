/** Reads events together with the gaps between them. */
import assert from "node:assert/strict";
import type { DirectoryBus, RawSubscribeOptions, RawSubscription } from "../../../lib/backends/mod.ts";
import { GapError } from "../../../mod.ts";
import { within } from "../../support/deadline.ts";

/** Returns the next ids of events, with `gap AFTER UNTIL` for each gap error. */
export async function told(subscription: RawSubscription, count: number): Promise<(string | undefined)[]> {
  const said: (string | undefined)[] = [];
  while (said.length < count) {
    try {
      said.push((await within(subscription.next(), `event or gap ${said.length + 1} of ${count}`)).value?.id);
    } catch (error) {
      if (!(error instanceof GapError)) throw error;
      said.push(gap(error.after, error.until.id));
    }
  }
  return said;
}

/** Describes a gap. */
export function gap(after: string | undefined, until: string): string {
  return `gap ${after} ${until}`;
}

/** Returns what a subscription delivers from a position until now. */
export async function toldFrom(
  bus: DirectoryBus,
  from: RawSubscribeOptions["from"],
  filter = "n",
): Promise<(string | undefined)[]> {
  const found: string[] = [];
  const onGap = ({ after, until }: GapError) => found.push(gap(after, until.id));
  for await (const { id } of bus.subscribe(filter, { from, until: "now", onGap })) found.push(id);
  return found;
}

/** Returns the `from` that resumes where a resumable subscription is. */
export function resumeAt({ position }: RawSubscription): { after: string } {
  assert(position !== undefined);
  return { after: position };
}
