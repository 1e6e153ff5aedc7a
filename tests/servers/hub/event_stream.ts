/** A client of Server-Sent Events that returns the fields of each event as they were sent, without comments. */
import assert from "node:assert/strict";
import { within } from "../../support/deadline.ts";
import type { Heard } from "./raw_websocket.ts";

/** The fields of an event. */
export interface StreamedEvent {
  /** The `data` lines, joined by newlines. */
  readonly data: string;
  /** The `event` field. `@default {"message"}` */
  readonly event: string;
  /** The `id` field, if this event has one. */
  readonly id: string | undefined;
  /** The id of the bus's event, or of the last one in a gap: the `at` of the data. */
  readonly eventId: string | undefined;
}

/** Returns the envelope of an event without its `at` and `time`, which it must have. */
export function parseStreamedEnvelope({ data }: Pick<StreamedEvent, "data">): Heard {
  const { at, time, ...envelope } = JSON.parse(data);
  assert.deepEqual([typeof at, typeof time], ["string", "string"]);
  return envelope;
}

/** A stream that is only read on request. It is closed at the end of the block. */
export class EventStream implements AsyncDisposable {
  /** The response of the hub. */
  readonly response: Response;
  readonly #reader: ReadableStreamDefaultReader<string>;
  #unread = "";
  /** The last `id` field, also of a `__position`. An `EventSource` sends it when it reconnects. */
  lastId = "";

  private constructor(response: Response) {
    this.response = response;
    if (response.body === null) throw new Error("the answer has no body");
    this.#reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  }

  /**
   * Opens a stream and waits for the head of its response. The stream has every event after that.
   *
   * @param url the address, such as `http://127.0.0.1:8080/sub/color`
   * @param headers the headers of the request
   * @throws {Error} If the response is not a stream; the message is its body.
   */
  static async open(url: string, headers: Record<string, string> = {}): Promise<EventStream> {
    const response = await fetch(url, { headers });
    if (response.status !== 200) throw new Error(`${response.status}: ${(await response.text()).trimEnd()}`);
    const stream = new EventStream(response);
    while (!/^retry: \d+\n/m.test(stream.#unread) && await stream.#read());
    // Not every stream begins with a position.
    if (/^retry: \d+\nid: /m.test(stream.#unread)) await stream.#block();
    return stream;
  }

  /** Returns the next event. Skips comments and positions. */
  async event(): Promise<StreamedEvent> {
    return await this.next() ?? Promise.reject(new Error("the stream ended before another event"));
  }

  /** Returns the next event; `undefined` at the end of the stream. */
  async next(): Promise<StreamedEvent | undefined> {
    for (let block; (block = await this.#block()) !== undefined;) {
      const { data = assert.fail("a block has no data"), event = "message", id } = block;
      if (event === "__position") continue;
      return { data, event, id, eventId: JSON.parse(data).at };
    }
    return undefined;
  }

  /** Reads a chunk. Returns `false` at the end of the stream. */
  async #read(): Promise<boolean> {
    const { value, done } = await within(this.#reader.read().catch(() => ({ value: "", done: true })), "more events");
    this.#unread += value ?? "";
    return !done;
  }

  async #block(): Promise<Record<string, string | undefined> | undefined> {
    let end;
    while ((end = this.#unread.indexOf("\n\n")) < 0) {
      if (!await this.#read()) return undefined;
    }
    const fields: Record<string, string | undefined> = {};
    for (const line of this.#unread.slice(0, end).split("\n")) {
      const [, name, value] = /^([^:]*)(?:: ?(.*))?$/s.exec(line) ?? [];
      if (name === "" || name === undefined) continue;
      fields[name] = fields[name] === undefined ? value ?? "" : `${fields[name]}\n${value ?? ""}`;
    }
    this.#unread = this.#unread.slice(end + 2);
    if (fields.id !== undefined) this.lastId = fields.id;
    return fields;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#reader.cancel().catch(() => {});
  }
}
