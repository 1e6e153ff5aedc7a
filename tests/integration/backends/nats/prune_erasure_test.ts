/** A user's prune of a stream: what an erasure takes along, and what a limit of age reports. */
import assert from "node:assert/strict";
import { until } from "../../../support/deadline.ts";
import { ollie } from "../../../support/ollie.ts";
import { createRequestHeaders } from "../../../support/prune.ts";
import { storedTexts, takeJob } from "../../../support/reading.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" };

testOnNats("an erasure removes the replies to its requests", STREAM, async (bus, server) => {
  for (const user of ["ann", "bob"]) {
    await bus.publish(`user.${user}`, user, { headers: createRequestHeaders() });
  }
  await ollie(["work", "-g", "g", "-e", "user.>", "--reply", "--drain", server.url(), "--", "cat"]);
  for (const dryRun of [true, false]) {
    assert.equal((await bus.prune({ filter: "user.ann", keep: 0, dryRun })).events, 2);
  }
  assert.deepEqual(await storedTexts(bus), ["bob", "bob"]);
});

testOnNats("an erasure removes the reason of a job whose event is gone already", STREAM, async (bus, server) => {
  await bus.publish("mail", "");
  await using jobs = bus.work("g");
  await (await takeJob(jobs)).fail("hunter");
  await server.administer(async ({ streams }) => {
    await streams.deleteMessage("EVENTS", 1);
    const countRecords = async () =>
      Object.keys((await streams.info("EVENTS-work", { subjects_filter: ">" })).state.subjects ?? {})
        .filter((subject) => subject.endsWith(".g.1")).length;
    await until("the record", async () => await countRecords() === 1);
    await bus.prune({ filter: "mail", keep: 0 });
    assert.equal(await countRecords(), 0);
  });
});

testOnNats("prune counts the older events that stay because they arrived later", STREAM, async (bus, server) => {
  const lines = ["a", "a", "b"].map((topic, at) =>
    `{"time":"2020-01-0${at + 1}T00:00:00Z","topic":"${topic}","payload":""}\n`
  );
  await ollie(["pub", "--json", "--stream", "EVENTS", server.url()], {
    stdin: `${lines.join("")}{"topic":"a","payload":""}\n`,
  });
  const olderThanMs = 3_600_000;
  assert.equal((await bus.prune({ olderThanMs, dryRun: true })).arrivedLater, 3);
  assert.equal((await bus.prune({ olderThanMs, filter: "b" })).arrivedLater, 1);
  const { events, arrivedLater } = await bus.prune({ olderThanMs, keep: 3 });
  assert.deepEqual([events, arrivedLater], [1, 2]);
});
