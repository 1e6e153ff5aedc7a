/** CloudEvents in HTTP, as the SDK of the specification's authors sends and reads them. */
import { CloudEvent, HTTP, type Message } from "cloudevents";
import assert from "node:assert/strict";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { encodeCloudEvent, parseCloudEvent } from "../../../../lib/servers/hub/routes/cloud_event.ts";
import { createEventResponse } from "../../../../lib/servers/hub/routes/last_event.ts";
import { MemoryBus, RawEvent } from "../../../../lib/backends/mod.ts";
import { ServedDirectory } from "../served_directory.ts";

const ORDER = {
  id: "A234-1234",
  source: "/shop",
  type: "order.new",
  subject: 'Euro € "q" 100%',
  time: "2026-05-08T12:34:56.000Z",
  count: 5,
};

/** Reads a CloudEvent from the parts of a response. */
function received(headers: Headers, body: string): CloudEvent<unknown> {
  const event = HTTP.toEvent({ headers: Object.fromEntries(headers), body });
  assert(event instanceof CloudEvent);
  return event;
}

/** Publishes an event by HTTP, and returns it as the bus delivers it. */
async function published({ headers, body }: Message, path: string): Promise<RawEvent> {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using events = bus.subscribe(">");
  assert(typeof body === "string");
  const fields = Object.entries(headers).map(([name, value]): [string, string] => [name, String(value)]);
  const response = await fetch(`${hub.url}${path}`, { method: "POST", headers: fields, body });
  assert.equal(response.status, 200, await response.text());
  const { value } = await events.next();
  assert(value !== undefined);
  return value;
}

Deno.test("a CloudEvent in binary mode keeps its attributes", async () => {
  const sent = new CloudEvent({ ...ORDER, subject: "a%20b", data: { n: 1 } });
  const event = await published(HTTP.binary(sent), "/pub/orders");
  assert.deepEqual([event.topic, event.text()], ["orders", '{"n":1}']);
  assert.deepEqual(event.headers, {
    "content-type": "application/json; charset=utf-8",
    "ce-id": ORDER.id,
    "ce-source": ORDER.source,
    "ce-type": ORDER.type,
    "ce-specversion": "1.0",
    "ce-subject": "a%20b",
    "ce-time": ORDER.time,
    "ce-count": "5",
  });
});

Deno.test("a CloudEvent is published in the same way in structured mode and in binary mode", async () => {
  const event = await published(HTTP.structured(new CloudEvent({ ...ORDER, data: { n: 1 } })), "/pub/orders");
  assert.deepEqual([event.topic, event.text()], ["orders", '{"n":1}']);
  assert.deepEqual(event.headers, {
    "content-type": "application/json",
    "ce-id": ORDER.id,
    "ce-source": ORDER.source,
    "ce-type": ORDER.type,
    "ce-specversion": "1.0",
    "ce-subject": "Euro%20%E2%82%AC%20%22q%22%20100%25",
    "ce-time": ORDER.time,
    "ce-count": "5",
  });
});

Deno.test("a CloudEvent without a topic in the path is published by its type", async () => {
  const event = new CloudEvent({ ...ORDER, subject: undefined, data: { n: 1 } });
  for (const message of [HTTP.binary(event), HTTP.structured(event)]) {
    assert.equal((await published(message, "/pub")).topic, "order.new");
  }
});

Deno.test("an event that was published as a CloudEvent is read as the same one", async () => {
  for (const data of [{ n: [1.5, null] }, "text", 'a "string"']) {
    const sent = new CloudEvent({ ...ORDER, data, datacontenttype: "application/json" });
    const event = await published(HTTP.structured(sent), "/pub/order.new");
    const response = createEventResponse(event, "ollie:0");
    assert.deepEqual(received(response.headers, await response.text()).toJSON(), { ...sent.toJSON(), count: "5" });
  }
});

Deno.test("an event that was published as a CloudEvent is returned as a CloudEvent in binary mode", async () => {
  const sent = new CloudEvent({ ...ORDER, subject: "a", data: { n: 1 } });
  const response = createEventResponse(await published(HTTP.structured(sent), "/pub"));
  assert.deepEqual(received(response.headers, await response.text()).toJSON(), {
    ...sent.toJSON(),
    datacontenttype: "application/json",
    count: "5",
  });
});

Deno.test("attributes whose names begin with data are returned in both modes", async () => {
  const attributes = { dataschema: "urn:schema", dataref: "urn:ref", dataclassification: "internal" };
  const sent = new CloudEvent({ ...ORDER, subject: "a", ...attributes, data: { n: 1 } });
  for (const message of [HTTP.binary(sent), HTTP.structured(sent)]) {
    const event = await published(message, "/pub");
    for (const response of [createEventResponse(event), createEventResponse(event, "ollie:0")]) {
      const { dataschema, dataref, dataclassification, data } = received(response.headers, await response.text());
      assert.deepEqual({ dataschema, dataref, dataclassification, data }, { ...attributes, data: { n: 1 } });
    }
  }
});

Deno.test("an event that was not published as a CloudEvent is read as one", async () => {
  await using served = await ServedDirectory.start();
  const source = `ollie:${await served.bus.identity()}`;
  const headers = { accept: "application/cloudevents+json" };
  for (
    const [payload, type, data] of [
      ['{"n": 1}', "application/json", { n: 1 }],
      ["red", "text/plain; charset=utf-8", "red"],
    ] as const
  ) {
    const { id, time } = await served.bus.publish("color", payload);
    const response = await fetch(`${served.url}/last/color`, { headers });
    assert.equal(response.headers.get("etag"), `W/"${id}"`);
    const text = await response.text();
    const expected = { specversion: "1.0", id, source, type: "color", time, datacontenttype: type, data };
    assert.deepEqual(JSON.parse(text), expected);
    assert.deepEqual(received(response.headers, text).data, data);
    const lines = await (await fetch(`${served.url}/sub/color?replay=1&until=now`, { headers })).text();
    assert.equal(lines.replace(/,"ollieposition":"[^"]+"\}$/m, "}"), `${text}\n`);
  }
});

/** Returns an event as a CloudEvent. */
function formatted(payload: string | Uint8Array, contentType?: string): Record<string, unknown> {
  const event = new RawEvent({
    id: "1",
    time: "2026-05-08T12:34:56.123456789Z",
    topic: "n",
    payload: typeof payload === "string" ? new TextEncoder().encode(payload) : payload,
    headers: contentType === undefined ? undefined : { "content-type": contentType },
  });
  const { specversion: _, id: _id, source: _source, type: _type, time: _time, ...rest } = JSON.parse(
    new TextDecoder().decode(encodeCloudEvent(event, "/")),
  );
  return rest;
}

Deno.test("the data of a CloudEvent is JSON, text or bytes, as its type says", () => {
  assert.deepEqual(formatted("1"), { datacontenttype: "application/json", data: 1 });
  assert.deepEqual(formatted("1", "text/plain"), { datacontenttype: "text/plain", data: "1" });
  assert.deepEqual(formatted("1", "application/a+json; b=c"), { datacontenttype: "application/a+json; b=c", data: 1 });
  assert.deepEqual(formatted("{", "application/json"), { datacontenttype: "application/json", data_base64: "ew==" });
  assert.deepEqual(formatted(Uint8Array.of(255)), { data_base64: "/w==" });
  assert.deepEqual(formatted(Uint8Array.of(0xfc), "text/plain; charset=latin1"), {
    datacontenttype: "text/plain; charset=latin1",
    data: "ü",
  });
  assert.deepEqual(formatted("\ufeff1"), { datacontenttype: "application/json", data: 1 });
  assert.deepEqual(formatted("\ufeff1", "text/plain"), { datacontenttype: "text/plain", data: "\ufeff1" });
  assert.deepEqual(formatted(""), {});
});

Deno.test("the data of a CloudEvent becomes the payload, digit for digit", () => {
  const receivePayload = (members: string) => {
    const body = new TextEncoder().encode(`{"specversion":"1.0","id":"1","source":"/","type":"n"${members}}`);
    const { payload, headers } = parseCloudEvent(body);
    return [payload, headers["content-type"]];
  };
  assert.deepEqual(receivePayload(',"data":{"n":12345678901234567890}'), [
    '{"n":12345678901234567890}',
    "application/json",
  ]);
  assert.deepEqual(receivePayload(',"data":"red"'), ['"red"', "application/json"]);
  assert.deepEqual(receivePayload(',"data":"red","datacontenttype":"text/plain"'), ["red", "text/plain"]);
  assert.deepEqual(receivePayload(',"data_base64":"/w=="'), [Uint8Array.of(255), undefined]);
  assert.deepEqual(receivePayload(""), ["", undefined]);
  assert.deepEqual(receivePayload(',"data":1,"data_base64":null,"datacontenttype":null'), ["1", "application/json"]);
  assert.deepEqual(receivePayload(',"data":null,"data_base64":"/w=="'), [Uint8Array.of(255), undefined]);
  assert.deepEqual(receivePayload(',"data":null,"datacontenttype":"text/plain"'), ["", "text/plain"]);
  assert.deepEqual(receivePayload(',"data":null'), ["null", "application/json"]);
});

Deno.test("an invalid CloudEvent is refused with the reason", async () => {
  await using served = await ServedDirectory.start();
  const event = { specversion: "1.0", id: "1", source: "/", type: "n" };
  const json = "application/cloudevents+json; charset=utf-8";
  for (
    const [path, type, body, status, line] of [
      ["/pub/n", json, "{", 400, /^this is not a CloudEvent: it is not JSON: /],
      ["/pub/n", json, Uint8Array.of(255), 400, /^this is not a CloudEvent: it is not UTF-8$/],
      ["/pub/n", json, [event], 400, /^this is not a CloudEvent: it is not an object; send one event in a request$/],
      ["/pub/n", json, 1, 400, /it is not an object/],
      ["/pub/n", json, { ...event, specversion: "0.3" }, 400, /"specversion" must be "1\.0"$/],
      ["/pub/n", json, { ...event, source: "" }, 400, /"source" must be a text$/],
      [
        "/pub/n",
        json,
        { ...event, Name: "a" },
        400,
        /the name "Name" must have only letters in lower case and digits$/,
      ],
      ["/pub/n", json, { ...event, count: 1.5 }, 400, /"count" must be a text, a whole number, true or false$/],
      ["/pub/n", json, { ...event, data_base64: "?" }, 400, /"data_base64" is not base64$/],
      ["/pub/n", json, { ...event, data: {}, datacontenttype: "text/plain" }, 400, /"data" must be a text, since/],
      ["/pub/n", json, { ...event, extension: "x".repeat(9000) }, 400, /its attributes have more than 8192 characters/],
      [
        "/pub/n",
        "application/cloudevents-batch+json",
        [event],
        415,
        /send one event as application\/cloudevents\+json$/,
      ],
      [
        "/pub",
        json,
        { ...event, type: "a..b" },
        400,
        /^the type of this CloudEvent is not a topic; write \/pub\/TOPIC: /,
      ],
      [
        "/pub",
        "text/plain",
        "a",
        400,
        /^the topic is missing; write \/pub\/TOPIC, or send a CloudEvent whose type is /,
      ],
    ] as const
  ) {
    const response = await fetch(`${served.url}${path}`, {
      method: "POST",
      headers: { "content-type": type },
      body: typeof body === "string" || body instanceof Uint8Array ? body : JSON.stringify(body),
    });
    const text = (await response.text()).trimEnd();
    assert.equal(response.status, status, text);
    assert.match(text, line);
  }
});

Deno.test("a CloudEvent with long attributes is refused before they are encoded", () => {
  const required = { specversion: "1.0", id: "1", source: "/", type: "n" };
  const many = Object.fromEntries(Array.from({ length: 3000 }, (_, i) => [`a${i}`, null]));
  for (const attributes of [{ subject: "é".repeat(9000) }, many]) {
    const body = new TextEncoder().encode(JSON.stringify({ ...required, ...attributes }));
    assert.throws(() => parseCloudEvent(body), /more than 8192 characters/);
  }
});
