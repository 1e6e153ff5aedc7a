/** The table of control messages, at compile time and at run time. */
import assert from "node:assert/strict";
import {
  formatClientMessage,
  formatHubMessage,
  parseHubMessage,
  readFields,
} from "../../../lib/protocols/hub/message.ts";

Deno.test("a misspelled message or field does not compile", () => {
  // @ts-expect-error -- the type is misspelled
  formatHubMessage("__publishd", { receipts: [] });
  // @ts-expect-error -- a member is misspelled
  formatHubMessage("__published", { receits: [] });
  // @ts-expect-error -- only a hub sends it
  formatClientMessage("__published", { receipts: [] });
  // @ts-expect-error -- a limit is a number
  formatClientMessage("__history", { topic: "n", limit: "1" });
  // @ts-expect-error -- the hub reads a misspelled member
  assert.equal(readFields<"__history">({}).limt, undefined);
  // @ts-expect-error -- the client waits for a misspelled type
  assert(parseHubMessage("__pong", null)?.type !== "__pnog");
});

Deno.test("an invalid answer fails its request", () => {
  assert.deepEqual(parseHubMessage("__page", { ref: 7, has_more: false, unreadable: 0, events: 5 }), {
    type: "__error",
    payload: { ref: 7, reason: 'it sent __page without a valid "events", so it is not a hub' },
  });
});

Deno.test("a client ignores the messages and the error codes of a later version", () => {
  assert.equal(parseHubMessage("__later", {}), undefined);
  assert.equal(parseHubMessage("__proto__", {}), undefined);
  assert.equal(JSON.stringify(parseHubMessage("__error", { code: "later", reason: "r" })?.payload), '{"reason":"r"}');
});
