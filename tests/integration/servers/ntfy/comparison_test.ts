/**
 * Sends the same requests to ntfy's own server and to Ollie's, and compares their responses and their deliveries.
 * `requests.ts` has the requests, also those that Ollie answers differently on purpose.
 */
import assert from "node:assert/strict";
import { Tokens } from "../../../../lib/servers/ntfy/mod.ts";
import { serveDirectory } from "../../../servers/ntfy/served_directory.ts";
import { within } from "../../../support/deadline.ts";
import { startNtfy } from "./ntfy_server.ts";
import {
  ALIKE,
  ALIKE_WITH_LOGIN,
  type Difference,
  LENIENT,
  PASSWORD,
  REFUSED,
  type Step,
  TOKEN,
  WITHOUT_LOGIN,
} from "./requests.ts";

/** A client of one server for one case. It removes from the responses what two servers cannot have in common. */
class Client {
  /** The times of all messages, in seconds since 1970. */
  readonly times: number[] = [];
  readonly #url: string;
  readonly #topic: string;
  /** The ids of the messages, in the order in which they first appeared. */
  readonly #ids: string[] = [];

  constructor(url: string, topic: string) {
    this.#url = url;
    this.#topic = topic;
  }

  fetch({ line, headers = {}, body }: Step): Promise<Response> {
    const [method, target] = line.split(" ");
    return fetch(this.#url + this.#filled(target, encodeURIComponent), {
      method,
      headers: Object.entries(headers).map(([name, value]): [string, string] => [name, this.#filled(value)]),
      body: typeof body === "string" ? new TextEncoder().encode(this.#filled(body)) : body,
    });
  }

  /** Returns the whole response to a request. */
  async ask(step: Step): Promise<unknown> {
    const request = JSON.stringify(step).slice(0, 200);
    if (step.line.startsWith("WS ")) {
      const frames = await Array.fromAsync(this.open(step.line));
      return { request, frames: frames.map((frame) => this.normalized(frame)) };
    }
    const response = await this.fetch(step);
    const lines = (await response.text()).split("\n").map((line) => this.normalized(line));
    // Only Ollie declares the charset of its JSON.
    const type = response.headers.get("content-type")?.replace(/^application\/json$/, "$&; charset=utf-8");
    return { request, status: response.status, type, lines };
  }

  /** Opens a stream. Returns its lines, or the messages of its WebSocket. */
  async *open(line: string): AsyncGenerator<string> {
    if (line.startsWith("WS ")) {
      const socket = new WebSocket(this.#url + this.#filled(line.slice("WS ".length)));
      yield* new ReadableStream<string>({
        start(controller) {
          socket.onmessage = ({ data }) => controller.enqueue(data);
          socket.onclose = () => controller.close();
        },
        cancel() {
          const closed = new Promise<void>((resolve) => socket.onclose = () => resolve());
          socket.close();
          return closed;
        },
      });
      return;
    }
    let rest = "";
    for await (const text of (await this.fetch({ line })).body?.pipeThrough(new TextDecoderStream()) ?? []) {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      yield* lines;
    }
  }

  /** Replaces the JSON in a line. Ollie words its errors differently, and its messages do not expire. */
  normalized(line: string): unknown {
    const [, before, json, after] = /^(data: |)(\{.*\})(\n?)$/.exec(line) ?? [];
    if (json === undefined) return line;
    const { expires: _expires, link: _link, time, ...members } = JSON.parse(json, (name, value) => {
      if (name === "error") return typeof value;
      if (name !== "actions") return value;
      assert.equal(new Set(value.map(({ id }: { id: string }) => id)).size, value.length);
      return value.map((action: { id: string }) => ({ ...action, id: typeof action.id }));
    });
    if (time !== undefined) this.times.push(time);
    // Only on a WebSocket does ntfy repeat the id as the sequence id.
    if (members.sequence_id === members.id) delete members.sequence_id;
    if (members.event === "open") members.id = typeof members.id;
    else if (members.id !== undefined && !this.#ids.includes(members.id)) this.#ids.push(members.id);
    for (const name of ["id", "sequence_id"]) {
      if (this.#ids.includes(members[name])) members[name] = `ID${this.#ids.indexOf(members[name]) + 1}`;
    }
    return [before, members, after];
  }

  #filled(text: string, encode = (id: string) => id): string {
    return text.replaceAll("TOPIC", this.#topic).replace(/\bID(\d)/g, (_, number) => encode(this.#ids[number - 1]));
  }
}

let topics = 0;

/** Runs a conversation with each server, and checks that both have the same result. */
async function compare(ntfy: string, ollie: string, converse: (client: Client) => Promise<unknown>): Promise<void> {
  const topic = `topic${++topics}`;
  const [theirs, ours] = [new Client(ntfy, topic), new Client(ollie, topic)];
  const start = Date.now();
  const [expected, actual] = await within(Promise.all([converse(theirs), converse(ours)]), "the responses");
  assert.deepEqual(actual, expected);
  const seconds = (Date.now() - start) / 1000 + 1;
  for (const [at, time] of theirs.times.entries()) {
    assert(Math.abs(ours.times[at] - time) <= seconds, `time ${at + 1} is ${ours.times[at]}, not ${time}`);
  }
}

async function askAll(client: Client, steps: readonly Step[]): Promise<unknown[]> {
  const responses = [];
  for (const step of steps) responses.push(await client.ask(step));
  return responses;
}

/** Returns the next line of a stream. */
async function next(stream: AsyncGenerator<string>): Promise<string> {
  return (await stream.next()).value ?? assert.fail("the stream has ended");
}

/** Sends requests. Returns their responses, and what a live subscriber and a later one receive. */
async function responsesAndDeliveries(client: Client, steps: readonly Step[]): Promise<unknown> {
  const stream = client.open("GET /TOPIC/json");
  try {
    await next(stream);
    const responses = await askAll(client, steps);
    const stored = await Array.fromAsync(client.open("GET /TOPIC/json?poll=1"));
    const live = new Set<string>();
    while (live.size < stored.length) {
      const line = await next(stream);
      if (JSON.parse(line).event !== "keepalive") live.add(line);
    }
    // ntfy delivers each message in a thread of its own, so their order may change.
    assert.deepEqual(live, new Set(stored));
    const all = await Array.fromAsync(client.open("GET /TOPIC/json?poll=1&scheduled=1"));
    const scheduled = all.slice(stored.length);
    // Two messages that are due in the same second have no order.
    const unordered = (lines: string[]) => new Set(lines.map((line) => client.normalized(line)));
    return { responses, stored: stored.map((line) => client.normalized(line)), scheduled: unordered(scheduled) };
  } finally {
    await stream.return(undefined);
  }
}

async function checkDifferences(ntfy: string, ollie: string, differences: readonly Difference[]): Promise<void> {
  const topic = `topic${++topics}`;
  for (const [step, theirStatus, ourStatus, reason] of differences) {
    const [theirs, ours] = await Promise.all([ntfy, ollie].map((url) => new Client(url, topic).fetch(step)));
    await theirs.body?.cancel();
    const text = await ours.text();
    assert.deepEqual([theirs.status, ours.status], [theirStatus, ourStatus], `${JSON.stringify(step)} ${text}`);
    if (reason !== undefined) assert.match(JSON.parse(text).error, reason);
  }
}

Deno.test("Ollie answers and delivers as ntfy's server does", async (test) => {
  await using ntfy = await startNtfy();
  await using ollie = serveDirectory({ anonymous: true });
  for (const [name, steps] of Object.entries(ALIKE)) {
    await test.step(name, () => compare(ntfy.url, ollie.url, (client) => responsesAndDeliveries(client, steps)));
  }
  const STREAMS = [["GET /TOPIC/json", 1], ["GET /TOPIC/sse", 3], ["GET /TOPIC/raw", 1], ["WS /TOPIC/ws", 1]] as const;
  for (const [line, openLines] of STREAMS) {
    await test.step(`the stream ${line}`, () =>
      compare(ntfy.url, ollie.url, async (client) => {
        const publish = (title: string) => client.ask({ line: "POST /TOPIC", headers: { title }, body: "one\ntwo" });
        await publish("wanted");
        const stream = client.open(`${line}?since=all&title=wanted`);
        const read = async (count: number) => {
          const lines = [];
          while (lines.length < count) lines.push(client.normalized(await next(stream)));
          return lines;
        };
        const messageLines = Math.min(openLines, 2);
        const stored = await read(openLines + messageLines);
        await publish("other");
        await publish("wanted");
        const live = await read(messageLines);
        await stream.return(undefined);
        return { stored, live };
      }));
  }
});

Deno.test("Ollie differs from ntfy's server where it means to", async (test) => {
  await using ntfy = await startNtfy();
  await using ollie = serveDirectory({ anonymous: true });
  for (const [name, differences] of Object.entries(REFUSED)) {
    await test.step(`it refuses ${name}`, () => checkDifferences(ntfy.url, ollie.url, differences));
  }
  for (const [name, differences] of Object.entries(LENIENT)) {
    await test.step(`it reads ${name}`, () => checkDifferences(ntfy.url, ollie.url, differences));
  }
  await test.step("it cuts a long text, which ntfy turns into a file", async () => {
    const step = { line: "POST /TOPIC", body: "x".repeat(5000) };
    const publish = async ({ url }: { url: string }) => await (await new Client(url, "long").fetch(step)).json();
    assert.equal((await publish(ntfy)).attachment.size, 5000);
    assert.equal((await publish(ollie)).message, `${"x".repeat(4096)}…`);
  });
});

Deno.test("Ollie checks logins as ntfy's server does", async (test) => {
  await using ntfy = await startNtfy(true);
  const lines = [PASSWORD, TOKEN].map((token) => `${token} ana pub=private pub=inbox sub=private\n`);
  await using ollie = serveDirectory({ tokens: await Tokens.parse(lines.join("")) });
  for (const [name, steps] of Object.entries(ALIKE_WITH_LOGIN)) {
    await test.step(name, () => compare(ntfy.url, ollie.url, (client) => askAll(client, steps)));
  }
  await test.step("a missing login gets 401", () => checkDifferences(ntfy.url, ollie.url, WITHOUT_LOGIN));
});
