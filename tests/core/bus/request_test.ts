import assert from "node:assert/strict";
import { MemoryBus, REPLY_ERROR, REPLY_TO, SqliteBus } from "../../../lib/backends/mod.ts";
import { type Published, reply, RequestError } from "../../../mod.ts";
import { awaitReady, take } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a request returns the first answer in the inbox of its bus", async () => {
  await using bus = Object.assign(new MemoryBus(), { inbox: () => Promise.resolve("reply.ann") });
  await using requests = bus.subscribe("double");
  const asking = bus.request("double", "21", { headers: { "content-type": "text/plain" } });
  const { value } = await requests.next();
  assert.equal(value?.headers?.["content-type"], "text/plain");
  assert.match(value?.headers?.[REPLY_TO] ?? "", /^reply\.ann./);
  assert(value !== undefined && await reply(bus, value, "42"));
  assert.equal((await asking).text(), "42");
});

Deno.test("a request rejects with the reason that its answer reports", async () => {
  await using bus = new MemoryBus();
  await using requests = bus.subscribe("double");
  const asking = bus.request("double", "x");
  const { value } = await requests.next();
  assert(value !== undefined && await reply(bus, value, "", "not a\nnumber"));
  await assert.rejects(asking, new RequestError('the request "double" failed: not a number'));
});

Deno.test("a request without an answer rejects after its timeout", async () => {
  await using bus = new MemoryBus();
  await assert.rejects(bus.request("double", "21", { timeoutMs: 1 }), /no answer to the request "double" within 1 ms/);
});

Deno.test("a request to a bus that cannot be reached rejects after its timeout", async () => {
  class BusAway extends MemoryBus {
    override publish(): Promise<Published> {
      return new Promise(() => {});
    }
  }
  await using bus = new BusAway();
  await assert.rejects(bus.request("double", "21", { timeoutMs: 1 }), { isTimeout: true });
  const stop = new AbortController();
  const asking = bus.request("double", "21", { signal: stop.signal });
  stop.abort(new Error("enough"));
  await assert.rejects(asking, new Error("enough"));
});

Deno.test("a request with an infinite timeout waits for its answer", async () => {
  await using bus = new MemoryBus();
  await using requests = bus.subscribe("double");
  const asking = bus.request("double", "21", { timeoutMs: Infinity });
  const { value } = await requests.next();
  await new Promise((resolve) => setTimeout(resolve, 5));
  assert(value !== undefined && await reply(bus, value, "42"));
  assert.equal((await asking).text(), "42");
});

Deno.test("a request rejects when the bus closes", async () => {
  await using bus = new MemoryBus();
  const asking = bus.request("double", "21");
  await Promise.all([bus.close(), assert.rejects(asking, /no answer to the request "double": the bus is closed/)]);
});

Deno.test("an answer cuts a reason that is too long", async () => {
  await using bus = new MemoryBus();
  await using answers = bus.subscribe("reply.1");
  assert(await reply(bus, { headers: { [REPLY_TO]: "reply.1" } }, "", `${"x".repeat(999)} and more`));
  assert.equal((await answers.next()).value?.headers?.[REPLY_ERROR], "x".repeat(999));
});

Deno.test("a request is not answered under a topic that does not begin with reply.", async () => {
  await using bus = new MemoryBus();
  await using all = bus.subscribe(">");
  assert.equal(await reply(bus, { headers: { [REPLY_TO]: "door.open" } }, "now"), false);
  await bus.publish("last", "");
  assert.equal((await all.next()).value?.topic, "last");
});

Deno.test("a repeat of a request gets the answer that has come meanwhile, until the request expires", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`);
  await using requests = await awaitReady(bus.subscribe("approval"));
  const ask = async (signal?: AbortSignal) =>
    (await bus.request("approval", "", { key: "k", timeoutMs: 3_600_000, signal })).text();
  const stop = new AbortController();
  const first = ask(stop.signal);
  const [request] = await take(requests, 1);
  stop.abort();
  await assert.rejects(first);
  await reply(bus, request, "yes");
  const { now } = Date;
  let offsetMs = 3_000_000;
  using _date = replaceMethod(Date, "now", () => now() + offsetMs);
  assert.equal(await ask(), "yes");

  offsetMs = 3_630_000;
  const second = ask();
  await reply(bus, (await take(requests, 1))[0], "no");
  assert.equal(await second, "no");
});
