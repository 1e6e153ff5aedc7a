import assert from "node:assert/strict";
import * as fc from "fast-check";
import { checkTopic } from "../../../lib/backends/mod.ts";
import { compileFilters } from "../../../lib/core/filter/filter.ts";
import { percentEncode } from "../../../lib/core/event/topic.ts";
import { MqttError } from "../../../lib/protocols/mqtt/reason.ts";
import { toBusFilters, toBusTopic, toMqttTopicName } from "../../../lib/protocols/mqtt/topic.ts";

const NAMES: readonly (readonly [name: string, topic: string])[] = [
  ["home/kitchen/temperature", "home.kitchen.temperature"],
  ["zigbee2mqtt/Living Room", "zigbee2mqtt.Living%20Room"],
  ["fw/1.2.3", "fw.1%2E2%2E3"],
  ["sensor/aa:bb/temp", "sensor.aa:bb.temp"],
  ["direct:ann/lee", "direct:ann.lee"],
  ["/a//b/", "%.a.%.b.%"],
  ["humidity%", "humidity%"],
  ["100%25", "100%2525"],
  ["%", "%25"],
  ["*/>/id:*", "%2A.%3E.id:%2A"],
  ["__control", "%5F_control"],
  ["$SYS/a", "$SYS.a"],
  ["größe/ü", "größe.ü"],
  ["sms:%%2B4915", "sms:+4915"],
  ["build:feature%%2Fx/room:%%23general", "build:feature/x.room:#general"],
  ["sms:%2B4915", "sms:%252B4915"],
  ["a%%2541/%%25FF/%%2500", "a%41.%FF.%00"],
  ["a%%25%%25252B", "a%%252B"],
  ["%%25", "%"],
  ["direct:ann%%252Elee", "direct:ann%2Elee"],
];

Deno.test("a topic name of MQTT converts to a topic and back", () => {
  for (const [name, topic] of NAMES) {
    assert.equal(toBusTopic(name), topic);
    assert.equal(toMqttTopicName(topic), name);
  }
});

Deno.test("a private topic with a dot is refused, since it would reach another name", () => {
  assert.throws(() => toBusTopic("direct:ann.lee"), /the direct topic "direct:ann.lee" has a dot; write \/ instead/);
});

const PIECES = [
  "a",
  "%",
  "%%",
  "2B",
  "2F",
  "23",
  "25",
  "2E",
  "20",
  "00",
  "FF",
  ":",
  "*",
  ">",
  "_",
  "$",
  "ü",
  "direct:",
];
const PROPERTY_OPTIONS = { seed: 1, numRuns: 10_000 };

function createTexts(...pieces: readonly string[]): fc.Arbitrary<string> {
  return fc.string({ unit: fc.constantFrom(...PIECES, ...pieces), minLength: 1, maxLength: 10 });
}

const ANY_NAME = fc.oneof(
  createTexts("/", ".", " ", "\t", "%%2B", "%%25"),
  fc.string({ unit: "grapheme", maxLength: 8 }),
)
  .filter((name) => name !== "" && !/[+#\0]|^direct:.*\./s.test(name));

Deno.test("each topic name has a topic of its own", async () => {
  await fc.assert(
    fc.property(ANY_NAME, (name) => {
      const topic = toBusTopic(name);
      if (topic.length < 40) checkTopic(topic);
      assert.equal(toMqttTopicName(topic), name);
    }),
    PROPERTY_OPTIONS,
  );
});

function isTopic(text: string): boolean {
  try {
    checkTopic(text);
    return true;
  } catch {
    return false;
  }
}

Deno.test("each topic has a name that leads back to it, also as a filter", async () => {
  await fc.assert(
    fc.property(createTexts(".", "/", "+", "#", "%%252B").filter(isTopic), (topic) => {
      const name = toMqttTopicName(topic) ?? assert.fail("no name");
      assert.equal(toBusTopic(name), topic);
      assert.deepEqual(toBusFilters(name).filters, [topic]);
    }),
    PROPERTY_OPTIONS,
  );
});

/** Converts a name as a server without escapes does. Stored events and tokens have these topics. */
function toTopicWithoutEscapes(name: string): string {
  return name.split("/").map((level, index) => {
    if (level === "" || level === "%") return level === "" ? "%" : "%25";
    const segment = level.replace(/%(?=[0-9A-F]{2})|[.\s\p{Cc}]/gu, percentEncode);
    if (/^[*>]$|:\*$/.test(segment)) return segment.replace(/.$/, percentEncode);
    return index === 0 ? segment.replace(/^__/, "%5F_") : segment;
  }).join(".");
}

Deno.test("a name without an escape keeps the topic that stored events have", async () => {
  await fc.assert(
    fc.property(ANY_NAME.filter((name) => !/%%2[35BF]/.test(name)), (name) => {
      assert.equal(toBusTopic(name), toTopicWithoutEscapes(name));
    }),
    PROPERTY_OPTIONS,
  );
});

Deno.test("an escape makes no wildcard, no further segment and no reserved topic", () => {
  for (const name of ["a%%2B:*", "a%%2B.b", "a%%2B b", "__%%2B", "a%%252Eb", "%%2E"]) {
    assert.deepEqual(toBusFilters(name).filters, [toTopicWithoutEscapes(name)]);
  }
});

Deno.test("a text that is not a topic has no name", () => {
  for (const text of ["", "a..b", "a.*", "a b", "a\0"]) assert.equal(toMqttTopicName(text), undefined, text);
});

Deno.test("a topic filter of MQTT matches the topics that the standard says", () => {
  const topics = ["a", "a/b", "a/b/c", "b", "/b", "a/", "a/b:1/c"];
  const matched: Readonly<Record<string, readonly string[]>> = {
    "#": topics,
    "$a/#": ["$a", "$a/b"],
    "$share/group/a/+": ["a/b", "a/"],
    "a/#": ["a", "a/b", "a/b/c", "a/", "a/b:1/c"],
    "+": ["a", "b"],
    "+/+": ["a/b", "/b", "a/"],
    "/+": ["/b"],
    "a/+/c": ["a/b/c", "a/b:1/c"],
    "+/#": topics,
    "a/b": ["a/b"],
  };
  for (const [filter, expected] of Object.entries(matched)) {
    const { filters, matches: matchesInMqtt } = toBusFilters(filter);
    const matches = compileFilters(filters);
    const found = [...topics, "$a", "$a/b"].filter((name) =>
      matches(toBusTopic(name)) && matchesInMqtt(toBusTopic(name))
    );
    assert.deepEqual(found, expected, filter);
  }
});

Deno.test("invalid topic names and filters are refused", () => {
  for (const name of ["", "a/+", "#", "a".repeat(1001)]) assert.throws(() => toBusTopic(name), MqttError);
  for (
    const filter of [
      "",
      "a#",
      "#/a",
      "a/b+",
      "$share/group",
      "$share/group/",
      "$share/+/a",
      "$share//a",
      "a".repeat(1001),
    ]
  ) {
    assert.throws(() => toBusFilters(filter), MqttError);
  }
});

Deno.test("a topic filter is refused when it has several wildcards and more than 12 levels", () => {
  assert.equal(toBusFilters(`${"+/".repeat(11)}#`).filters.length, 2);
  assert.throws(() => toBusFilters(`${"+/".repeat(12)}#`), /may have only 12:/);
});
