/// <reference lib="dom" />
// The script of a page in TypeScript, without the types of Deno. The test only checks its types.
import { BusError, Spoke, type SpokeEvent, type SpokeStatus } from "@ollie/ollie/spoke";

const spoke: EventTarget & Spoke = new Spoke("wss://example.com/", { token: "secret", maxQueueBytes: 1024 });
spoke.addEventListener<{ text: string }>("message.*", ({ detail, topic, id }: SpokeEvent<{ text: string }>) => {
  document.title = `${detail.text} ${topic} ${id}`;
});
spoke.addEventListener("__error", ({ detail }: CustomEvent<SpokeStatus>) => console.error(detail.reason, detail.topic));
// @ts-expect-error -- without a type argument, the type of the detail is unknown
spoke.addEventListener("message.*", ({ detail }) => detail.text);
// @ts-expect-error -- a token is text
new Spoke("wss://example.com/", { token: 1 });
spoke.ready.catch((error: unknown) => error instanceof BusError && console.error(error.message));

new Spoke(new Worker("worker.js"));
new Spoke(new SharedWorker("worker.js"));
new Spoke(new MessageChannel().port1);
new Spoke(self);
