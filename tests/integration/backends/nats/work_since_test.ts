/** `ollie work --since` on NATS. */
import assert from "node:assert/strict";
import { openBus } from "../../../../mod.ts";
import { checkSince, drainYears } from "../../../cli/commands/work_since.ts";
import { ollie } from "../../../support/ollie.ts";
import { NatsServer } from "./nats_server.ts";

/** Publishes an event in each year. On NATS, an event has the time of its publisher's clock. */
async function publishInYears(bus: string, ...years: number[]): Promise<void> {
  for (const year of years) {
    const under = ["faketime", `${year}-01-01 12:00:00 UTC`];
    const { code, stderr } = await ollie(["pub", "-d", `${year}`, bus, "year"], { under });
    assert.equal(code, 0, stderr);
  }
}

Deno.test("on NATS, a new group starts at the time of --since", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await checkSince(server.url(), publishInYears);
});

Deno.test("on NATS, a group keeps its start when a filter widens it", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await publishInYears(server.url(), 2003, 2001, 2004);
  await using bus = await openBus(server.url());
  const isFirst = Promise.withResolvers<void>();
  const worker = bus.work("g", "year", async (job) => {
    worker.close();
    await job.release();
    isFirst.resolve();
  }, { from: { since: "2002-01-01" } });
  await Promise.all([isFirst.promise, worker.closed]);
  assert.deepEqual(await drainYears(server.url(), "g", "-e", "year", "-e", "month"), [2003, 2004]);
});

Deno.test("NATS 2.9 refuses a group that starts at a time", async () => {
  using cleanup = new DisposableStack();
  cleanup.adopt(NatsServer.program, (program) => NatsServer.program = program);
  NatsServer.program = "nats-server";
  await using server = await NatsServer.start({ jetStream: true });
  const { code, stderr } = await ollie(["work", "-g", "g", "--since", "1h", server.url(), "--", "true"]);
  assert.equal(code, 1);
  assert.match(stderr, /cannot start the group g at a time: .*; use NATS 2.10 or later/);
});
