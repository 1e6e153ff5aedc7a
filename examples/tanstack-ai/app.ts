/** Stands for your application: a model's adapter, and the login. */
import { fakeText } from "@tanstack/ai/testing";

/** This model has only one answer, so a second reader must get it from the bus. */
export const model = fakeText();
model.appendResponses([{ text: "Ollie is an event bus." }]);

/** Returns the id of the logged-in user. Yours must check the request's session, and throw if it has none. */
export function requireUser(_request: Request): Promise<string> {
  return Promise.resolve("ann");
}
