/** Checks that each JSON payload crosses a bus unchanged, from a client of one hub to the clients of another. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { isPortableJson } from "../../../lib/platform/encoding/json.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import type { RawBus } from "../../../lib/backends/mod.ts";
import { within } from "../../support/deadline.ts";
import { OPCODE, RawWebSocket } from "./raw_websocket.ts";

/** Values that an adapter might take for others. */
export const EDGE_VALUES: readonly unknown[] = [
  ...["", " ", "\n", "a\n", "\0", "\ufeff", "\ufeff1", "\ud800", "a\udc00", "\u2028", "/w==", "[".repeat(600)],
  ...["null", "true", "12", " 12 ", "-0", '""', '"a"', "{}", '{"a":1}', '"\\ud800"'],
  ...[null, false, 0, 1e21, 5e-324, [], {}, [""], { "\ud800": "\udc00" }, { payload_base64: "/w==" }],
  JSON.parse('{"__proto__":{"a":1},"constructor":null}'),
];

/** JSON that JavaScript would write in another way. */
const EXACT_TEXTS = ["-0", "1.0", "[1E400]", "12345678901234567890", '{"b":[-0.0,1e-7],"1":9007199254740993}'];

/** Any value that `JSON.stringify` keeps. */
export const jsonValue: fc.Arbitrary<unknown> = fc.oneof(
  fc.jsonValue({ maxDepth: 3, stringUnit: "binary" }),
  fc.json({ maxDepth: 1 }),
).map((value) => JSON.parse(JSON.stringify(value)));

/**
 * Sends payloads from a basic client and from a Spoke, and checks what both kinds of client receive.
 *
 * @param source the bus of the publishers' hub
 * @param target the bus of the subscribers' hub, with the same events
 */
export async function checkJsonPayloads(source: RawBus, target: RawBus): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const connectClients = async (bus: RawBus) => {
    const { url } = stack.adopt(await serveHub(bus, { port: 0 }), (hub) => hub.close());
    const raw = stack.use(await RawWebSocket.connect(Number(new URL(url).port)));
    return { raw, spoke: stack.use(new Spoke(url.replace("http", "ws"))) };
  };
  const [from, to] = [await connectClients(source), await connectClients(target)];
  let heard = Promise.withResolvers<unknown>();
  to.spoke.addEventListener("json:1", ({ detail }) => heard.resolve(detail));
  await to.spoke.ready;
  await to.raw.say({ type: "__subscribe", id: "", payload: { topic: "json:1" } });
  await to.raw.settled();

  const formatFrame = (json: string) => `{"type":"json","id":"1","payload":${json}}`;
  const crosses = async (json: string, send: () => unknown) => {
    heard = Promise.withResolvers();
    await send();
    const frame = await to.raw.text();
    if (isPortableJson(json)) assert.equal(frame, formatFrame(json));
    else assert.equal(new TextDecoder().decode(Uint8Array.fromBase64(JSON.parse(frame).payload_base64)), json);
    assert.deepEqual(await within(heard.promise, "the event"), JSON.parse(json));
  };
  const crossesRaw = (json: string) =>
    crosses(json, () => from.raw.send({ opcode: OPCODE.text, payload: formatFrame(json) }));
  for (const json of EXACT_TEXTS) await crossesRaw(json);
  await fc.assert(
    fc.asyncProperty(jsonValue, async (detail) => {
      const json = JSON.stringify(detail);
      await crossesRaw(json);
      await crosses(json, () => from.spoke.dispatchEvent(new CustomEvent("json:1", { detail })));
    }),
    { examples: EDGE_VALUES.map((value) => [value]), numRuns: EDGE_VALUES.length + 40, endOnFailure: true },
  );
}
