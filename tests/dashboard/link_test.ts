import assert from "node:assert/strict";
import { formatViewHash, parseViewHash } from "../../lib/dashboard/events/view_hash.ts";

Deno.test("a link keeps the search, the topic, the time and the open dialog", () => {
  const views = [
    { search: "", topic: undefined, since: undefined, until: undefined },
    { search: 'a+b & "c"=#%', topic: "session.1:é", since: "2026-12-01T08:00:00.123456789Z", until: undefined },
    { search: "red", topic: undefined, since: undefined, until: "2026-12-01T08:00:00.123456789Z" },
  ];
  const dialogs = {
    event: "7",
    group: "resize",
    state: "dead",
    job: "2026-12-01T08:00:00,1+00:00_a",
    scheduled: "key-1",
  } as const;
  for (const view of views) {
    assert.deepEqual(parseViewHash(formatViewHash({ ...view, ...dialogs })), { ...view, ...dialogs });
  }
});

Deno.test("a link can be written by hand", () => {
  assert.deepEqual(parseViewHash("#since=2026-12-01T08:00Z").since, "2026-12-01T08:00:00.000000000Z");
  const since = Date.parse(parseViewHash("#since=10m").since ?? "");
  const minutes = (Date.now() - since) / 60_000;
  assert(minutes >= 10 && minutes < 15, `${minutes}`);
});

Deno.test("a link with a wrong time shows the latest events", () => {
  for (const hash of ["", "#", "#since=", "#since=yesterday", "#%"]) assert.equal(parseViewHash(hash).since, undefined);
});

Deno.test("a link whose topic is a filter or is invalid searches for it", () => {
  for (const text of ["order.>", "a..b"]) {
    const { topic, search } = parseViewHash(formatViewHash({ topic: text }));
    assert.deepEqual([topic, search], [undefined, text]);
  }
});
