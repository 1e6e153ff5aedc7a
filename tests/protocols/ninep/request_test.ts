/** The errors for a request that a client writes into `event` or into the file of a work group. */
import assert from "node:assert/strict";
import { parseRequest } from "../../../lib/protocols/ninep/request.ts";
import { parseWorkRequest } from "../../../lib/protocols/ninep/work_request.ts";

Deno.test("a request with an empty or malformed value is refused", () => {
  assert.throws(() => parseRequest("a end="), /end= takes a position/);
  assert.throws(() => parseRequest('a after=""'), /after= takes the id of an event, or a position/);
  assert.throws(() => parseRequest("a before="), /before= takes the id of an event$/);
  assert.throws(() => parseRequest('a after="\\x"'), /after= takes an id, or a JSON string/);
  assert.throws(() => parseWorkRequest('worker="\\x"'), /is not a JSON string/);
});
