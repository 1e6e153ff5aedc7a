/** The model and the login that `route.ts` of examples/tanstack-ai imports. */
import { once } from "node:events";
import process from "node:process";

// Only the test's project has this module.
const { fakeText } = await import("@tanstack/ai/testing");

/** Repeats the question. It pauses before a `|`, until the process gets a message. */
export const model = fakeText();
const streamAnswer = model.chatStream.bind(model);
model.chatStream = async function* (options) {
  model.appendResponses([{ text: options.messages.at(-1).content }]);
  const resumed = once(process, "message");
  for await (const chunk of streamAnswer(options)) {
    if (chunk.delta?.includes("|")) await resumed;
    yield chunk;
  }
};

export const requireUser = (request) => Promise.resolve(request.headers.get("user") ?? "ann");
