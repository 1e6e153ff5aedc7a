/** A user whose filters also match events that the user may not read. */
import type { RawBus } from "../../../lib/backends/mod.ts";
import { Access } from "../../../lib/servers/hub/mod.ts";

/** Filters that match private events, answers, and the announcements of jobs. */
export const HIDING_FILTERS = ["direct:*", "reply.*", "ollie.job.>"];

/** The permissions of the user. */
export const ANN = { name: "ann", filters: { subscribe: [...HIDING_FILTERS, "garden"] }, work: ["g"] };

/**
 * Publishes three events for each of the filters, whose field `label` is "hidden", "visible" and "hidden". The last
 * event has the topic `garden`.
 */
export async function publishHiddenAndVisible(bus: RawBus): Promise<void> {
  const recipients = [["bob", "hr", "hidden"], ["ann", "garden", "visible"], ["cat", "hr", "hidden"]];
  for (const [name, announcedTopic, label] of recipients) {
    const payload = JSON.stringify({ label, topic: announcedTopic });
    const topics = [`direct:${name}`, new Access({ name }).inbox, "ollie.job.other.done"];
    await bus.publishBatch(topics.map((topic) => ({ topic, payload })));
  }
  await bus.publish("garden", "{}");
}
