/** Each setting of a stream or a consumer either works, or is refused with its name and a remedy. */
import assert from "node:assert/strict";
import { type ConsumerConfig, RetentionPolicy, type StreamConfig } from "../../../../lib/backends/nats/library.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { ollie } from "../../../support/ollie.ts";
import { awaitReady, storedTexts, takeJob, takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const SECOND_NS = 1e9;
const STREAM = { stream: "EVENTS" };
const RETAINED = { headers: { retain: "true" } };
const LATER = { due: "2999-12-24" };

function addStream(server: NatsServer, config: Partial<StreamConfig>): Promise<void> {
  return server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"], ...config }));
}

async function joinGroup(bus: NatsBus): Promise<void> {
  await using jobs = bus.work("g");
  await jobs.ready;
}

/** Matches a refusal with the name of a setting, a reason and a remedy. */
function refusalOf(name: string) {
  return { code: "conflict", message: new RegExp(`^cannot .* has [^,]*${name}.*, so .+; \\w+`) };
}

async function assertDoctor(server: NatsServer, code: number, line: RegExp): Promise<void> {
  const report = await ollie(["doctor", server.url()]);
  assert.match(report.stdout, line);
  assert.equal(report.code, code, report.stdout);
}

const UNFIT_STREAMS: Record<string, Partial<StreamConfig>> = {
  "retention interest": { retention: RetentionPolicy.Interest },
  "retention workqueue": { retention: RetentionPolicy.Workqueue },
  no_ack: { no_ack: true },
  "no duplicate_window": { sources: [{ name: "OTHER" }] },
  allow_msg_counter: { allow_msg_counter: true },
  subject_transform: { subject_transform: { src: "ollie.a.>", dest: "ollie.b.>" } },
  "inactive_threshold below": { consumer_limits: { inactive_threshold: 1000 } },
};

for (const [name, config] of Object.entries(UNFIT_STREAMS)) {
  testOnNats(`a bus and doctor refuse a stream with ${name}, found or named`, STREAM, async (named, server) => {
    await addStream(server, config);
    await using found = new NatsBus(server.url());
    for (const bus of [named, found]) {
      await assert.rejects(bus.publish("a", "1"), refusalOf(name));
      await assert.rejects(bus.subscribe(">").ready, refusalOf(name));
    }
    await assertDoctor(server, 1, new RegExp(`problem .*${name}`));
  });
}

testOnNats("ping fails when a tool has removed the duplicate window", STREAM, async (bus, server) => {
  await bus.publish("a", "1", LATER);
  await server.administer(({ streams }) => streams.update("EVENTS", { duplicate_window: 0 }));
  await assert.rejects(bus.ping(), /it has no duplicate_window/);
});

const FIT_STREAMS: Record<string, Partial<StreamConfig>> = {
  max_ack_pending: { consumer_limits: { max_ack_pending: 1 } },
  first_seq: { first_seq: 1000 },
  compression: { compression: "s2" },
  republish: { republish: { src: "ollie.>", dest: "copy.>" } },
  "rollups and TTLs": { allow_rollup_hdrs: true, allow_msg_ttl: true, allow_direct: true },
  "a subject_transform of other subjects": {
    subjects: ["ollie.>", "old.>"],
    subject_transform: { src: "old.>", dest: "ollie.>" },
  },
};

for (const [name, config] of Object.entries(FIT_STREAMS)) {
  testOnNats(`subscribers, workers and schedules work on a stream with ${name}`, {}, async (bus, server) => {
    await addStream(server, config);
    await bus.publish("a", "stored", RETAINED);
    await using events = await awaitReady(bus.subscribe(">", { from: "start" }));
    await bus.publish("a", "due", { due: new Date(Date.now() + 10).toISOString() });
    assert.deepEqual(await takeTexts(events, 2), ["stored", "due"]);
    await using jobs = bus.work("g");
    assert.deepEqual([(await takeJob(jobs)).text(), (await takeJob(jobs)).text()], ["stored", "due"]);
  });
}

const prune = (bus: NatsBus) => bus.prune({ keep: 0 });
const PARTLY_FIT_STREAMS: [string, Partial<StreamConfig>, (bus: NatsBus) => Promise<unknown>][] = [
  ["inactive_threshold", { consumer_limits: { inactive_threshold: 10 * SECOND_NS } }, joinGroup],
  ["deny_delete", { deny_delete: true }, prune],
  ["deny_purge", { deny_purge: true }, prune],
  ["allow_msg_schedules", { allow_msg_schedules: true }, (bus) => bus.publish("a", "later", LATER)],
];

for (const [name, config, use] of PARTLY_FIT_STREAMS) {
  testOnNats(`a stream with ${name} is refused only for the use that it breaks`, {}, async (bus, server) => {
    await addStream(server, config);
    await bus.publish("a", "stored");
    await assert.rejects(use(bus), refusalOf(name));
    await using events = await awaitReady(bus.subscribe(">", { from: "start" }));
    await bus.publish("a", "live");
    assert.deepEqual(await takeTexts(events, 2), ["stored", "live"]);
    await assertDoctor(server, 0, new RegExp(`note +settings +Ollie cannot .*${name}`));
  });
}

testOnNats("retention is refused at the start on a stream that denies purges", {}, async (_, server) => {
  await addStream(server, { deny_purge: true });
  await assert.rejects(NatsBus.open(server.url(), { retention: { keep: 1 } }), refusalOf("deny_purge"));
});

testOnNats("a group is refused when its stream has got an inactive_threshold since", STREAM, async (bus, server) => {
  await joinGroup(bus);
  const limits = { consumer_limits: { inactive_threshold: 60 * SECOND_NS } };
  await server.administer(({ streams }) => streams.update("EVENTS", limits));
  await assert.rejects(joinGroup(bus), refusalOf("inactive_threshold"));
});

const UNFIT_CONSUMERS: Record<string, Partial<ConsumerConfig>> = {
  inactive_threshold: { inactive_threshold: 600 * SECOND_NS },
  max_deliver: { max_deliver: 3 },
  backoff: { backoff: [SECOND_NS] },
  max_ack_pending: { max_ack_pending: 10 },
  headers_only: { headers_only: true },
  max_expires: { max_expires: SECOND_NS },
  priority_groups: { priority_groups: ["a"], priority_policy: "overflow" },
  ack_policy: { ack_policy: "all" },
  mem_storage: { mem_storage: true },
};

testOnNats("a worker and doctor refuse a group whose consumer has an unfit setting", STREAM, async (bus, server) => {
  await joinGroup(bus);
  await server.administer(async ({ consumers }) => {
    const { config } = await consumers.info("EVENTS", "work-g");
    for (const [name, change] of Object.entries(UNFIT_CONSUMERS)) {
      await consumers.delete("EVENTS", "work-g");
      await consumers.add("EVENTS", { ...config, ...change });
      await assert.rejects(joinGroup(bus), refusalOf(name));
    }
  });
  await assertDoctor(server, 1, /problem +settings +the consumer work-g has mem_storage/);
});

const UNFIT_SIDE_STREAMS: Record<string, Partial<StreamConfig>> = {
  max_age: { max_age: 600 * SECOND_NS },
  "discard old": { max_bytes: 1e6 },
  max_msgs_per_subject: { max_msgs_per_subject: -1 },
  deny_purge: { deny_purge: true },
};

for (const [name, config] of Object.entries(UNFIT_SIDE_STREAMS)) {
  testOnNats(`a worker and doctor refuse a stream of job records with ${name}`, STREAM, async (bus, server) => {
    await addStream(server, {
      name: "EVENTS-work",
      subjects: ["_ollie.work.EVENTS.>"],
      max_msgs_per_subject: 1,
      ...config,
    });
    await assert.rejects(joinGroup(bus), refusalOf(name));
    await assertDoctor(server, 1, new RegExp(`problem +settings +the stream "EVENTS-work" has .*${name}`));
  });
}

testOnNats("a schedule is refused if its stream cannot run schedules", STREAM, async (bus, server) => {
  await addStream(server, { name: "EVENTS-later", subjects: ["_ollie.later.EVENTS.>"] });
  await assert.rejects(bus.publish("a", "1", LATER), refusalOf("no allow_msg_schedules"));
});

Deno.test("a side stream gets the placement of its bus", async () => {
  await using server = await NatsServer.start({ jetStream: true, config: "server_tags: [eu]" });
  await addStream(server, { placement: { cluster: "", tags: ["eu"] } });
  await using bus = new NatsBus(server.url());
  await bus.publish("a", "1", RETAINED);
  await server.administer(async ({ streams }) => {
    assert.deepEqual((await streams.info("EVENTS-retained")).config.placement?.tags, ["eu"]);
  });
  assert.deepEqual(await storedTexts(bus), ["1"]);
  await assertDoctor(server, 0, /ok +settings +the stream "EVENTS" has a placement/);
});
