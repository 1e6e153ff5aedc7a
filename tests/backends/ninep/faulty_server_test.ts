/** The 9P client against a server that breaks the protocol, or fails. */
import assert from "node:assert/strict";
import { NinepBus } from "../../../lib/backends/mod.ts";
import { NinepClient } from "../../../lib/backends/ninep/client.ts";
import { parseEventRecord } from "../../../lib/backends/ninep/record.ts";
import { decodeMessage } from "../../../lib/protocols/ninep/codec.ts";
import { ServerEndingError } from "../../../lib/protocols/ninep/error.ts";
import { FrameReader, FrameWriter } from "../../../lib/protocols/ninep/frames.ts";
import type { Message } from "../../../lib/protocols/ninep/message.ts";
import { within } from "../../support/deadline.ts";

const MSIZE = 8192;
const QID = { type: 0, version: 0, path: 0n };

function answerCorrectly(request: Message): Message {
  const { tag } = request;
  switch (request.type) {
    case "Tversion":
      return { type: "Rversion", tag, msize: MSIZE, version: "9P2000" };
    case "Tattach":
      return { type: "Rattach", tag, qid: QID };
    case "Twalk":
      return { type: "Rwalk", tag, wqid: [QID] };
    case "Topen":
      return { type: "Ropen", tag, qid: QID, iounit: 0 };
    case "Twrite":
      return { type: "Rwrite", tag, count: request.data.length };
    default:
      return { type: "Rclunk", tag };
  }
}

async function serveOneClient(listener: Deno.Listener, answer: (request: Message) => Message): Promise<void> {
  await serve(await listener.accept(), answer);
}

async function serve(accepted: Deno.Conn, answer: (request: Message) => Message): Promise<void> {
  using connection = accepted;
  const input = new FrameReader(connection, MSIZE);
  const output = new FrameWriter(connection, () => {});
  while (await input.fill().catch(() => false)) {
    for (let frame; (frame = input.take()) !== undefined;) output.send(answer(decodeMessage(frame, "9P2000")));
  }
}

const FAULTS: readonly (readonly [request: Message["type"], answer: (tag: number) => Message, error: RegExp])[] = [
  ["Tversion", (tag) => ({ type: "Rversion", tag, msize: MSIZE, version: "unknown" }), /does not speak 9P2000/],
  ["Tversion", (tag) => ({ type: "Rversion", tag, msize: 24, version: "9P2000" }), /messages of 24 bytes/],
  ["Topen", (tag) => ({ type: "Rclunk", tag }), /answered Topen with Rclunk/],
  ["Topen", (tag) => ({ type: "Rclunk", tag: tag + 100 }), /sent Rclunk without a request/],
  ["Twrite", (tag) => ({ type: "Rwrite", tag, count: 0 }), /a write of 0 bytes where 2 were sent/],
  ["Twrite", (tag) => ({ type: "Rwrite", tag, count: 3 }), /a write of 3 bytes where 2 were sent/],
  ["Tread", (tag) => ({ type: "Rread", tag, data: new Uint8Array(5) }), /5 bytes in answer to a read of 4/],
];

for (const [type, answer, error] of FAULTS) {
  Deno.test(`a client rejects a wrong answer to ${type}: ${error.source}`, async () => {
    using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const serving = serveOneClient(
      listener,
      (request) => request.type === type ? answer(request.tag) : answerCorrectly(request),
    );
    const useFile = async () => {
      await using client = await NinepClient.connect(`tcp:127.0.0.1:${listener.addr.port}`);
      const file = await client.open("event", "readwrite");
      await file.write(new Uint8Array(2));
      await file.read({ count: 4 });
    };
    await assert.rejects(within(useFile(), "the error"), error);
    await within(serving, "the end of the connection");
  });
}

Deno.test("a bus rejects an event whose payload is not base64", () => {
  const line = JSON.stringify({ id: "1", time: "2026-05-08T12:34:56Z", topic: "a", payload_base64: "!" });
  assert.throws(
    () => parseEventRecord(new TextEncoder().encode(line), "tcp:a:1"),
    /tcp:a:1 sent a payload that is not/,
  );
});

/** Returns the answers of a server whose reads and writes fail. */
function answerWithError(ename: string): (request: Message) => Message {
  return (request) => {
    const { type, tag } = request;
    if (type === "Tflush") return { type: "Rflush", tag };
    return type === "Twrite" || type === "Tread" ? { type: "Rerror", tag, ename } : answerCorrectly(request);
  };
}

for (const [attempt, code] of [["its first attempt", "overloaded"], ["a retry", "unknown-outcome"]]) {
  Deno.test(`a publisher reports ${code} when the server refuses ${attempt}`, async () => {
    using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    await using bus = new NinepBus(`tcp:127.0.0.1:${listener.addr.port}`);
    const failing = assert.rejects(bus.publish("n", ""), { code }).finally(() => bus.close());
    const connections: Deno.Conn[] = [];
    const serving: Promise<void>[] = [];
    const earlierErrors = attempt === "a retry" ? [new ServerEndingError().message] : [];
    for (const ename of [...earlierErrors, "[overloaded] the bus is busy"]) {
      const connection = await listener.accept();
      connections.push(connection);
      serving.push(serve(connection, answerWithError(ename)));
    }
    await failing;
    // A server that is ending closes its connection itself.
    await connections[0].closeWrite().catch(() => {});
    await within(Promise.all(serving), "the end of the connections");
  });
}

Deno.test("a publisher opens its file again when the server has refused that before", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  await using bus = new NinepBus(`tcp:127.0.0.1:${listener.addr.port}`);
  const refusals = ["first", "second"];
  const serving = serveOneClient(listener, (request) => {
    if (request.type !== "Topen") return answerCorrectly(request);
    return { type: "Rerror", tag: request.tag, ename: refusals.shift() ?? "" };
  });
  await assert.rejects(bus.publish("n", ""), /first/);
  await assert.rejects(bus.publish("n", ""), /second/);
  await bus.close();
  await within(serving, "the end of the connection");
});
