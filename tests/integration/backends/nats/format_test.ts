/** The format of a JetStream stream: its layout, and the refusal of other formats. */
import assert from "node:assert/strict";
import { parseStoredHeaders, toMsgHdrs } from "../../../../lib/backends/nats/headers.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { ollie, succeed } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" };
const EVENTS = { name: "EVENTS", subjects: ["ollie.>"] };
const TIME = "2026-05-08T12:34:56.000000000Z";

const NEWER = { ...EVENTS, description: "Ollie format 3" };
const REFUSAL = { code: "unsupported", message: /it has format 3, and this Ollie knows format 2\W+upgrade Ollie/ };

/** Creates the stream as an operator does, with one message for each header. */
async function createStream(server: NatsServer, ...headers: string[]): Promise<void> {
  await server.administer(({ streams }) => streams.add(EVENTS));
  const nats = await server.connect();
  for (const line of headers) {
    await nats.request("ollie.a:1", "", {
      headers: toMsgHdrs(new TextEncoder().encode(`NATS/1.0\r\n${line}\r\n\r\n`)),
      timeout: 30_000,
    });
  }
  await nats.close();
}

/** Returns the streams, consumers and messages of a server as lines. */
async function dumpStreams(server: NatsServer): Promise<string[]> {
  const lines: string[] = [];
  await server.administer(async ({ streams, consumers }) => {
    for await (const { config: { name, subjects, description }, state } of streams.list()) {
      lines.push(`${name} ${subjects}: ${description}`);
      for await (const { config } of consumers.list(name)) {
        if (config.name?.startsWith("work-")) {
          lines.push(`${config.name} ${config.filter_subjects}: ${config.description}`);
        }
      }
      for (let seq = 1; seq <= state.last_seq; seq++) {
        const message = await streams.getMessage(name, { seq });
        if (message === null) continue;
        lines.push(`${message.subject} ${message.string()}`);
        lines.push(...parseStoredHeaders(message).map((line) => `  ${line.join(": ")}`));
      }
    }
  });
  return lines;
}

// A change that fails this test needs a new FORMAT, unless it only adds a header that each version can do without.
testOnNats("a NATS stream of format 2 has these subjects, headers and records", STREAM, async (bus, server) => {
  const { id } = await bus.publish("order.placed:42", "1", { headers: { color: "red", "retain": "true" } });
  await bus.publish("file:.50%", "2", { key: "k", producer: { id: "p", sequence: 7, oldest: 7 } });
  await bus.publish("a", "3", { key: "k".repeat(200), via: ["a".repeat(32)], time: TIME });
  await bus.publish("a:1", "4", { key: "k", due: "2999-12-24T00:00:00Z" });
  {
    await using jobs = bus.work("g", "order.*", { retries: 0 });
    await (await jobs.next()).value?.retry({ reason: "no" });
  }
  const layout = (await dumpStreams(server)).join("\n")
    .replaceAll(id.split("-")[1], "STREAM")
    .replace(/\d{4}-[\d-]+T[\d:.]+Z/g, "TIME")
    .replace(/TIME-\w+/g, "TIME-PUBLISHER")
    .replace(/\b\d{13,}\b/g, "EPOCH");
  // Conditions are commands to the server.
  assert.deepEqual(layout.split("\n").filter((line) => !line.includes("Nats-Expected-")), [
    "EVENTS ollie.>: Ollie format 2",
    `work-g ollie.order.*,ollie.order.*.:.>: ` +
    `Ollie's work group (Ollie format 2) on ollie for ["order.*"]`,
    "ollie.order.placed:.:.42 1",
    "  Ollie-Format: 2",
    "  Nats-Msg-Id: TIME-PUBLISHER",
    "  color: red",
    "  retain: true",
    "ollie.file:.:.%.50% 2",
    "  Ollie-Format: 2",
    "  Nats-Msg-Id: key:ollie.file%3A.%3A.%25.50%25%20k",
    "  Ollie-Time: TIME",
    "  Ollie-Producer: producer:p%207",
    "ollie.a 3",
    "  Ollie-Format: 2",
    "  Nats-Msg-Id: key:ollie.a%20key-adf025695c8729acf853",
    "  Ollie-Time: TIME TIME",
    "  Ollie-Via: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
    "EVENTS-later _ollie.later.EVENTS.>: Ollie format 2",
    "_ollie.later.EVENTS.schedule.event.key-cf222bf0197ff945a672.ollie.a:.:.1 4",
    "  Ollie-Format: 2",
    "  Nats-Msg-Id: TIME-PUBLISHER",
    "  Nats-Schedule: @at TIME",
    "  Ollie-Due: TIME",
    "  Ollie-Key: k",
    "  Nats-Schedule-Target: _ollie.later.EVENTS.due.event.ollie.a:.:.1",
    "  Nats-Rollup: sub",
    "EVENTS-retained _ollie.retained.EVENTS.>: Ollie format 2",
    "_ollie.retained.EVENTS.ollie.order.placed:.:.42 1",
    "  Ollie-Format: 2",
    "  Nats-Msg-Id: TIME-PUBLISHER",
    "  Ollie-Original: 1-STREAM TIME",
    "  color: red",
    "  retain: true",
    "EVENTS-work _ollie.work.EVENTS.>: Ollie format 2",
    `_ollie.work.EVENTS.g.1 {"id":"1-STREAM","time":"TIME","topic":"order.placed:42","state":"dead",` +
    `"deliveries":1,"failures":1,"reason":"no","since":EPOCH,"due":EPOCH}`,
    "  Ollie-Format: 2",
    "  Nats-Msg-Id: TIME-PUBLISHER",
    "_ollie.work.EVENTS.g.count.unhandled 1",
    "  Ollie-Format: 2",
    "  Nats-Msg-Id: TIME-PUBLISHER",
    "_ollie.work.EVENTS.g.progress.passed 3-STREAM",
    "  Ollie-Format: 2",
    "  Nats-Msg-Id: TIME-PUBLISHER",
  ]);
});

testOnNats("new and running buses refuse a stream of another format", STREAM, async (bus, server) => {
  await bus.ping();
  await server.administer(({ streams }) => streams.delete("EVENTS"));
  await server.administer(({ streams }) => streams.add(NEWER));
  await assert.rejects(bus.ping(), REFUSAL);
  await assert.rejects(bus.subscribe(">").ready, REFUSAL);
  await using fresh = new NatsBus(server.url());
  await assert.rejects(fresh.identity(), REFUSAL);
});

testOnNats("a publisher refuses a format that has changed when it reconnects", STREAM, async (bus, server) => {
  await bus.publish("a", "1");
  await server.administer(({ streams }) => streams.update("EVENTS", { description: "Ollie format 3" }));
  await server.kill();
  await server.restart();
  await assert.rejects(bus.publish("a", "2"), REFUSAL);
});

Deno.test("each command refuses a NATS stream of another format, and leaves it unchanged", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  using directory = temporaryDirectory();
  await succeed("pub", "-d", "x", directory.path, "a");
  await server.administer(({ streams }) => streams.add(NEWER));
  const before = await dumpStreams(server);
  const url = server.url();
  const commands = [
    ["pub", "-d", "x", url, "a"],
    ["sub", url],
    ["work", "--group", "g", url, "--", "true"],
    ["later", url],
    ["prune", "--keep", "1", url],
    ["hub", "--listen", "0", url],
    ["move", directory.path, url],
    ["doctor", url],
  ];
  for (const command of commands) {
    const { code, stdout, stderr } = await ollie(command);
    assert.match(
      stdout + stderr,
      /it has format 3, and this Ollie knows format 2/,
      `${command[0]}: ${stdout}${stderr}`,
    );
    assert.notEqual(code, 0, command[0]);
  }
  assert.deepEqual(await dumpStreams(server), before);
});

Deno.test("an operator's stream stays usable with schedules, groups and events of any program", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await createStream(server, "Nats-Msg-Id: 1");
  const steps: ((bus: NatsBus) => Promise<unknown>)[] = [
    (bus) => bus.publish("a", "1", { due: "2999-12-24" }),
    (bus) => bus.work("g", "b").ready,
    (bus) => bus.publish("a", "2"),
    (bus) => bus.ping(),
  ];
  for (const step of steps) {
    await using bus = await NatsBus.open(server.url());
    await step(bus);
  }
  assert.equal((await dumpStreams(server))[0], "EVENTS ollie.>: undefined");
});

Deno.test("a NATS user who may not read messages can publish to an operator's stream", async () => {
  const me = `{ user: me, password: x, permissions: { publish: ["ollie.>", "$JS.API.STREAM.INFO.EVENTS"] } }`;
  const config = `no_auth_user: admin\nauthorization { users = [{ user: admin, password: x }, ${me}] }`;
  await using server = await NatsServer.start({ jetStream: true, config });
  await createStream(server, "Other: program");
  await using bus = new NatsBus(server.url().replace("//", "//me:x@"), { stream: "EVENTS" });
  assert.match((await bus.publish("a", "1")).id, /^2-/);
});

testOnNats("doctor reports a side stream of another format", STREAM, async (bus, server) => {
  await bus.publish("a", "1", { headers: { "retain": "true" } });
  await server.administer(({ streams }) => streams.update("EVENTS-retained", { description: "Ollie format 3" }));
  const { code, stdout } = await ollie(["doctor", server.url()]);
  assert.match(stdout, /"EVENTS-retained" .* it has format 3/);
  assert.equal(code, 1);
});

testOnNats("ping fails when the stream no longer accepts the events of the bus", STREAM, async (bus, server) => {
  await bus.ping();
  await server.administer(({ streams }) => streams.update("EVENTS", { subjects: ["other.>"] }));
  await assert.rejects(bus.ping(), /it stores other\.>, not ollie\.>/);
  const sealed = { ...EVENTS, sealed: true };
  await server.administer(({ streams }) => streams.update("EVENTS", sealed));
  await assert.rejects(bus.ping(), { code: "failed", message: /it has the setting sealed/ });
});
