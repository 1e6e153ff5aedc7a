import assert from "node:assert/strict";
import * as fc from "fast-check";
import { checkTopic, eventNameToTopic, topicToTypeAndId, typeAndIdToTopic } from "../../../lib/core/event/topic.ts";
import { isLiteral } from "../../../lib/core/filter/filter.ts";

const PIECES = ["a", "é", ".", ":", "*", ">", "%", "2E", "%2E", "%2A", "%25", "%20", "%2e", "%61"];
const type = fc.stringMatching(/^[ab]{1,2}(\.[ab]{1,2})?$/);
const id = fc.oneof(
  fc.string({ unit: fc.constantFrom(...PIECES, " ", "\n", "\u00a0", "\x85"), maxLength: 6 }),
  fc.string({ unit: "binary", maxLength: 6 }),
);

Deno.test("a topic becomes a type, or a type and an id", () => {
  for (
    const [topic, type, id] of [
      ["color", "color", ""],
      ["message.sent:conv-123", "message.sent", "conv-123"],
      ["a:b:c", "a", "b:c"],
      ["mail:ann@example.com", "mail", "ann@example.com"],
      ["a:b.c:d", "a", "b.c:d"],
      ["file:.profile", "file", ".profile"],
      ["file:my%20cat.png", "file", "my cat.png"],
      ["a:b%2E.c%2E", "a", "b..c."],
      ["a:b.%2A", "a", "b.*"],
      ["a:b%2Ec", "a", "b%2Ec"],
      ["a:b%2520c", "a", "b%20c"],
      ["a:100%", "a", "100%"],
      ["a:", "a:", ""],
      [":a", ":a", ""],
    ]
  ) {
    assert.deepEqual(topicToTypeAndId(topic), { type, id });
    assert.equal(typeAndIdToTopic({ type, id }), topic);
  }
  assert.equal(typeAndIdToTopic({ type: "a:b", id: "*" }), "a:b:%2A");
});

Deno.test("property: every id has a valid topic without a wildcard, and can be read back from it", async () => {
  await fc.assert(
    fc.property(type, id, (type, id) => {
      const topic = typeAndIdToTopic({ type, id });
      checkTopic(topic);
      assert(isLiteral(topic));
      assert.deepEqual(topicToTypeAndId(topic), { type, id });
      assert.equal(eventNameToTopic(`${type}:${id}`), topic);
    }),
    { numRuns: 5000 },
  );
});

Deno.test("property: every topic can be read back from its type and id", async () => {
  const topic = fc.string({ unit: fc.constantFrom(...PIECES), maxLength: 8 }).filter((topic) =>
    isLiteral(topic) && !topic.split(".").some((segment) => ["", ">"].includes(segment))
  );
  await fc.assert(fc.property(topic, (topic) => typeAndIdToTopic(topicToTypeAndId(topic)) === topic), {
    numRuns: 5000,
  });
});
