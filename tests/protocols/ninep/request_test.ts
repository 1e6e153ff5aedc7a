/** The errors for a request that a client writes into `event` or into the file of a work group. */
import assert from "node:assert/strict";
import { parseRequest } from "../../../lib/protocols/ninep/request.ts";
import { parseAction, parseWorkRequest } from "../../../lib/protocols/ninep/work_request.ts";

Deno.test("a request with an empty or malformed value is refused", () => {
  assert.throws(() => parseRequest("a end="), /end= takes a position/);
  assert.throws(() => parseRequest('a after=""'), /after= takes the id of an event, or a position/);
  assert.throws(() => parseRequest("a before="), /before= takes the id of an event$/);
  assert.throws(() => parseRequest('a after="\\x"'), /after= takes a word, or a JSON string/);
  assert.throws(() => parseWorkRequest('worker="\\x"'), /is not a JSON string/);
});

Deno.test("a time or a duration with spaces is a JSON string", () => {
  const { from, until } = parseRequest('a since="2026-01-05 14:00:00+01" until="2026-01-05 15:00Z"');
  assert.deepEqual(from, { since: "2026-01-05T13:00:00.000000000Z" });
  assert.deepEqual(until, { before: "2026-01-05T15:00:00.000000000Z" });
  assert.deepEqual(parseWorkRequest('backoff="1 min..1h 30m"'), parseWorkRequest("backoff=60..5400"));
});

Deno.test("the rest of a value without quotes does not become a filter", () => {
  assert.throws(() => parseRequest("a since=90 min"), /"min" stands after an option: .* quote a value with spaces/);
  assert.throws(() => parseWorkRequest("a backoff=90 min"), /"min" stands after an option/);
});

Deno.test("the delay of an action has all its words, and none of the reason", () => {
  const lines = [
    ["retry 90 min", "retry 5400"],
    ["retry 1h 30m disk full", "retry 5400 disk full"],
    ["release 1 h 0 min 30 s too early", "release 3630 too early"],
    ["retry 5s 3 days without an answer", "retry 5000ms 3 days without an answer"],
  ];
  for (const [line, plain] of lines) assert.deepEqual(parseAction(line), parseAction(plain), line);
  assert.match(JSON.stringify(parseAction(lines[3][0])), /"3 days without an answer"/);
});
