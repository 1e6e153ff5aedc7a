/** A bus of a NATS user with restricted rights. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { BusError } from "../../../../mod.ts";
import { within } from "../../../support/deadline.ts";
import { REJECT_ON_LOSS, take } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";

const documentation = Deno.readTextFileSync(new URL("../../../../docs/stores/nats.md", import.meta.url));
const [forEvents = ""] = documentation.match(/^permissions \{[^]*?^\}/m) ?? [];

/** Adds the subjects of some rows of the page's table to permissions. Each row is named by its first cell. */
function addRows(permissions: string, ...uses: string[]): string {
  const rows = documentation.split("\n## Rights\n")[1].split("\n").map((line) => line.split("|"));
  const subjects = uses.flatMap((use) => {
    const row = rows.find((cells) => cells[1]?.trim() === use) ?? assert.fail(`the page has no row "${use}"`);
    return row[2].match(/(?<=`)[$_][^`]+/g) ?? [];
  });
  return permissions.replace("[", () => `[${subjects.map((subject) => `"${subject}", `).join("")}`);
}

const [, workerSubject] = /`allow_responses: true`[^]*?`(.*?)`/.exec(documentation) ?? [];
const forWork = addRows(forEvents, "run workers")
  .replace("subscribe: [", `allow_responses: true\n  subscribe: ["${workerSubject}", `);
const forLater = addRows(forEvents, "schedule events");

/** Runs a test with the bus of a user with some rights. The stream has one event. */
async function tryWith(permissions: string, run: (bus: NatsBus, server: NatsServer) => Promise<void>): Promise<void> {
  const rights = permissions.replace("permissions", "permissions:");
  await using server = await NatsServer.start({
    jetStream: true,
    config: `authorization { users = [{ user: admin, password: x }, { user: me, password: x, ${rights} }] }`,
  });
  const url = (user: string) => server.url("app").replace("//", `//${user}:x@`);
  await using admin = new NatsBus(url("admin"), { stream: "EVENTS" });
  await admin.publish("a", "1");
  await using bus = await NatsBus.open(url("me"));
  await run(bus, server);
}

/** Publishes and subscribes. */
async function useEvents(bus: NatsBus): Promise<void> {
  const live = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start" });
  const { id, time } = await bus.publish("a", "2", { key: "x" });
  assert.deepEqual(await bus.publish("a", "3", { key: "x" }), { id, time, duplicate: true });
  assert.deepEqual((await take(live, 2)).map((event) => event.text()), ["1", "2"]);
  for (const filter of ["a", ">"]) {
    for (const from of ["latest", { last: 1 }, { since: time }] as const) {
      const events = await take(bus.subscribe(filter, { ...REJECT_ON_LOSS, from, until: "now" }), Infinity);
      assert.deepEqual(events.map((event) => event.id), [id]);
    }
  }
}

/** Works on a job, and manages its group. */
async function work(bus: NatsBus): Promise<void> {
  {
    await using jobs = bus.work("g", "a", { retries: 0 });
    await (await jobs.next()).value?.retry({ reason: "no" });
    assert.deepEqual((await bus.groups?.list())?.map(({ workers, jobs }) => [workers, jobs.dead]), [[1, 1]]);
    assert.equal(await bus.groups?.retry("g"), 1);
    await (await jobs.next()).value?.ack();
  }
  assert.deepEqual(await bus.groups?.jobs("g"), []);
  await bus.groups?.delete("g");
}

Deno.test("the documented permissions of a NATS user are enough for events", async () => {
  assert.match(forEvents, /MSG\.GET/);
  await tryWith(forEvents, useEvents);
});

Deno.test("the documented permissions of a NATS user are enough to prune", async () => {
  const uses = ["prune", "prune by topic, or on a shared stream", "retain events"];
  await tryWith(addRows(forWork, ...uses), async (bus) => {
    await work(bus);
    await bus.publish("b", "");
    for (const filter of ["b", ">"]) assert.equal((await bus.prune({ filter, keep: 0 })).events, 1);
  });
});

Deno.test("the documented permissions of a NATS user are enough for work groups", async () => {
  assert.match(forWork, /EVENTS-work/);
  await tryWith(forWork, work);
});

Deno.test("the documented permissions of a NATS user are enough for delayed events", async () => {
  assert.match(forLater, /EVENTS-later/);
  await tryWith(forLater, async (bus) => {
    const { id } = await bus.publish("a", "x", { due: "2999-12-24" });
    assert.equal(await bus.later?.cancel(id), true);
    await using events = bus.subscribe("a");
    await events.ready;
    await bus.publish("a", "later", { due: new Date(Date.now() + 10).toISOString() });
    assert.deepEqual((await take(events, 1)).map((event) => event.text()), ["later"]);
  });
});

Deno.test("a NATS user without permission for delayed events can use the other events", async () => {
  await tryWith(forEvents, async (bus) => {
    await assert.rejects(async () => await bus.later?.list(), /[Pp]ermission/);
    await useEvents(bus);
  });
});

/** Rights with which a user can publish, and find the stream. */
const FOR_PUBLISHING =
  `permissions { publish: ["app.>", "$JS.API.STREAM.NAMES", "$JS.API.STREAM.INFO.EVENTS"], subscribe: ["_INBOX.>"] }`;

Deno.test("a NATS user without permission to read the stream gets an error", async () => {
  await tryWith(FOR_PUBLISHING, async (bus) => {
    await bus.publish("a", "2");
    for (const options of [{}, { from: "start" }, { from: "latest", until: "now" }] as const) {
      await assert.rejects(
        within(bus.subscribe("a", options).next(), "the error", 60_000),
        (error) => error instanceof BusError && /Permissions Violation/.test(error.message),
      );
    }
  });
});
