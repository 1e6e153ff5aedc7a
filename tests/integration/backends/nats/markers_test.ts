/** The marker that NATS writes when it removes the last message of a subject is no event. */
import assert from "node:assert/strict";
import type { RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import { toMsgHdrs } from "../../../../lib/backends/nats/headers.ts";
import type { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { until } from "../../../support/deadline.ts";
import { awaitReady, REJECT_ON_LOSS, takeJob, takeTexts } from "../../../support/reading.ts";
import type { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

function addStream(server: NatsServer): Promise<void> {
  const config = { name: "EVENTS", subjects: ["ollie.>"], allow_msg_ttl: true, subject_delete_marker_ttl: 1e9 };
  return server.administer(({ streams }) => streams.add(config));
}

/** Publishes "short" on the topic `gone`, and waits until NATS has replaced it by a marker that stays for an hour. */
async function leaveMarker(server: NatsServer): Promise<void> {
  await using nats = await server.connect();
  const headers = toMsgHdrs(new TextEncoder().encode("NATS/1.0\r\nNats-TTL: 1s\r\n\r\n"));
  await nats.request("ollie.gone", "short", { headers, timeout: 30_000 });
  await server.administer(async ({ streams }) => {
    // NATS would raise a TTL that is shorter than that of the markers.
    await streams.update("EVENTS", { subject_delete_marker_ttl: 3600e9 });
    const findLast = () => streams.getMessage("EVENTS", { last_by_subj: "ollie.gone" });
    await until("the marker", async () => (await findLast())?.header.has("Nats-Marker-Reason") ?? false);
  });
}

function readStored(bus: NatsBus, filter: string, from: RawSubscribeOptions["from"]) {
  return takeTexts(bus.subscribe(filter, { ...REJECT_ON_LOSS, from, until: "now" }), Infinity);
}

testOnNats("no reader, group or retention rule takes a stored marker for an event", {}, async (bus, server) => {
  await addStream(server);
  await bus.publish("kept", "1");
  await leaveMarker(server);
  await bus.publish("kept", "2");
  assert.deepEqual(await readStored(bus, ">", "start"), ["1", "2"]);
  assert.deepEqual(await readStored(bus, ">", "latest"), ["2"]);
  assert.deepEqual(await readStored(bus, "gone", "latest"), []);
  assert.deepEqual(await readStored(bus, ">", { last: 2 }), ["1", "2"]);
  assert.equal((await bus.prune({ keep: 2 })).events, 0);

  await using jobs = await awaitReady(bus.work("g"));
  assert.deepEqual((await bus.groups.jobs("g")).map(({ topic }) => topic), ["kept", "kept"]);
  assert.deepEqual([(await takeJob(jobs)).text(), (await takeJob(jobs)).text()], ["1", "2"]);
});

testOnNats("a live subscriber skips a marker", {}, async (bus, server) => {
  await addStream(server);
  await using events = await awaitReady(bus.subscribe(">", REJECT_ON_LOSS));
  const reading = takeTexts(events, 2);
  await leaveMarker(server);
  await bus.publish("kept", "next");
  assert.deepEqual(await reading, ["short", "next"]);
});
