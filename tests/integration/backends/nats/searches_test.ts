/** The searches of a stream find the right events, and let the server send few of the others. */
import assert from "node:assert/strict";
import type { RawBus } from "../../../../lib/backends/mod.ts";
import { StreamReplay } from "../../../../lib/backends/nats/stream/replay.ts";
import { formatEpochMs } from "../../../../lib/platform/time/clock.ts";
import { secondsLater } from "../../../support/clock.ts";
import { randomNumbers } from "../../../support/random.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" } as const;

function publishAll(bus: RawBus, topics: readonly string[]) {
  return Promise.all(topics.map((topic, at) => bus.publish(topic, `${at}`)));
}

/** Returns the result of a read, and the number of messages that the server has sent for it. */
async function countMessages<Result>(use: () => Promise<Result>): Promise<[Result, number]> {
  const { read } = StreamReplay.prototype;
  let count = 0;
  using _spy = replaceMethod(StreamReplay.prototype, "read", async function (this: StreamReplay, until?: number) {
    const batch = await read.call(this, until);
    count += batch.messages.length;
    return batch;
  });
  return [await use(), count];
}

async function readNumbers(bus: RawBus, ...[filter, options]: Parameters<RawBus["subscribe"]>): Promise<number[]> {
  return await Array.fromAsync(bus.subscribe(filter, { ...options, until: "now" }), (event) => Number(event.text()));
}

testOnNats("the last events before any event are found among busy and quiet periods", STREAM, async (bus) => {
  const random = randomNumbers(7);
  const periods = [[3000, 1], [500, 0], [2000, 3], [3000, 200], [2500, 0]];
  const topics = periods.flatMap(([length, rarity]) =>
    Array.from({ length }, () => rarity > 0 && random(rarity) === 0 ? `own.${random(3)}` : "other")
  );
  const published = await publishAll(bus, topics);
  for (let run = 0; run < 40; run++) {
    const [last, end] = [[1, 10, 300, 5000][random(4)], run % 4 === 0 ? topics.length : random(topics.length)];
    const from = { last, before: published.at(end)?.id };
    const expected = [...topics.keys()].filter((at) => at < end && topics[at] !== "other").slice(-last);
    const [found, messages] = await countMessages(() => readNumbers(bus, "own.*", { from }));
    assert.deepEqual(found.filter((at) => at < end), expected, `${last} before ${end}`);
    assert.ok(messages - found.length <= last + 300, `${messages} messages for ${last} before ${end}`);
  }
});

testOnNats("the last events are found behind many expired ones", STREAM, async (bus) => {
  await Promise.all(
    Array.from({ length: 1500 }, (_, at) => bus.publish("a", `${at}`, at % 100 ? { ttlMs: 60_000 } : {})),
  );
  using _clock = secondsLater(120);
  assert.deepEqual(await readNumbers(bus, "a", { from: { last: 5 } }), [1000, 1100, 1200, 1300, 1400]);
});

testOnNats("a search by time reads no events of other topics", STREAM, async (bus) => {
  await publishAll(bus, [...Array(3000).fill("other"), "own"]);
  const { time: since } = await bus.publish("own", "7");
  const [found, messages] = await countMessages(() => readNumbers(bus, "own", { from: { since } }));
  assert.deepEqual(found, [7]);
  assert.ok(messages < 10, `${messages} messages`);
});

testOnNats("the first jobs of a backlog are listed without the others", STREAM, async (bus) => {
  const jobs = bus.work("g", "job");
  await jobs.ready;
  await jobs.return();
  await publishAll(bus, Array.from({ length: 6000 }, (_, at) => at % 2 === 0 ? "job" : "other"));
  const all = await bus.groups!.jobs("g");
  for (const [order, expected] of [["oldest", all], ["newest", all.toReversed()]] as const) {
    const [found, messages] = await countMessages(() => bus.groups!.firstJobs("g", { order, limit: 20 }));
    assert.deepEqual(found, expected.slice(0, 20));
    assert.ok(all.length === 3000 && messages < 400, `${messages} messages`);
  }
});

testOnNats("a listing of a topic has only its pending schedules", STREAM, async (bus) => {
  const due = formatEpochMs(Date.now() + 3_600_000);
  const [kept, cancelled] = await Promise.all(
    ["a", "a", "a.b"].map((topic, at) => bus.publish(topic, `${at}`, { due })),
  );
  assert.equal((await bus.later!.list({ topic: "a" })).length, 2);
  // From here on, the index of the process answers.
  await bus.later!.list();
  await bus.later!.cancel(cancelled.id);
  assert.deepEqual((await bus.later!.list({ topic: "a" })).map(({ id }) => id), [kept.id]);
});

testOnNats(
  "the first schedule allows TTLs, so that the server reads the stream in one pass",
  STREAM,
  async (bus, server) => {
    await bus.publish("a", "", { due: formatEpochMs(Date.now() + 3_600_000) });
    await server.administer(async ({ streams }) => assert.ok((await streams.info("EVENTS")).config.allow_msg_ttl));
  },
);

testOnNats("a key is found on each of its topics", STREAM, async (bus) => {
  const due = formatEpochMs(Date.now() + 3_600_000);
  const schedule = async (topic: string, key: string) => (await bus.publish(topic, "", { due, key })).id;
  const ids = [await schedule("a", "dog"), await schedule("mail:ann@example.com", "dog")];
  await schedule("a", "cat");
  assert.deepEqual((await bus.later!.findKey!("dog")).toSorted(), ids.sort());
  assert.deepEqual(await bus.later!.findKey!("bird"), []);
});
