import assert from "node:assert/strict";
import * as fc from "fast-check";
import { checkTopic } from "../../../lib/backends/mod.ts";
import { compileFilters } from "../../../lib/core/filter/filter.ts";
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

Deno.test("each topic name has a topic of its own", async () => {
  const level = fc.oneof(fc.string({ unit: fc.constantFrom(..."a%25.E:*> _\t") }), fc.string({ unit: "grapheme" }));
  const name = fc.array(level, { minLength: 1, maxLength: 4 }).map((levels) => levels.join("/"))
    .filter((name) => name !== "" && !/[+#\0]/.test(name));
  await fc.assert(fc.property(name, (name) => {
    const topic = toBusTopic(name);
    if (topic.length < 60) checkTopic(topic);
    assert.equal(toMqttTopicName(topic), name);
  }));
});

Deno.test("some topics of the bus cannot be written as a topic name of MQTT", () => {
  for (const topic of ["a/b", "a+", "a.#", "100%20%", "a%2e", "a%FF"]) {
    const name = toMqttTopicName(topic);
    assert(name === undefined || toBusTopic(name) === topic, topic);
  }
  assert.equal(toMqttTopicName("a/b"), undefined);
  assert.equal(toMqttTopicName("a%FF"), undefined);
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
