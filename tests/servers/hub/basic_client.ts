/** A client that knows only the basic protocol, over any channel. */
import assert from "node:assert/strict";
import { until } from "../../support/deadline.ts";

/** Checks that a hub sends each subscribed event whole, in a frame of its own, and nothing else. */
export async function checkBasicProtocol(
  channel: { addEventListener(type: "message", listener: (event: object) => void): void },
  send: (text: string) => void,
): Promise<void> {
  const frames: unknown[] = [];
  channel.addEventListener("message", (event) => frames.push("data" in event && event.data));
  const request = (type: string, topic: string) => ({ type, id: "", payload: { topic } });
  const events = [1, 2, "x".repeat(70_000)].map((payload) => ({ type: "user", id: "*", payload }));
  const envelopes = [
    request("__subscribe", "user:*"),
    request("__subscribe", "user:ann"),
    request("__unsubscribe", "user:ann"),
    { type: "user", id: "ann", payload: 0 },
    ...events,
  ];
  for (const envelope of envelopes) send(JSON.stringify(envelope, null, 1));
  await until("the events", () => frames.length >= events.length);
  assert.deepEqual(frames, events.map((event) => JSON.stringify(event)));
}
