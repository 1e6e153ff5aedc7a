/** A state equals a stream of NATS or Redis that has lost events. */
import assert from "node:assert/strict";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { openBus } from "../../../mod.ts";
import { recordReports } from "../../core/typed/state_reports.ts";
import { until } from "../../support/deadline.ts";
import { NatsServer } from "./nats/nats_server.ts";
import { TestRedis } from "./redis/redis_server.ts";

Deno.test("a state on NATS drops a pruned topic when it reconnects", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = await openBus(server.url(), { stream: "EVENTS" });
  for (const topic of ["a", "b"]) await bus.publish(topic, 1);
  using state = bus.state(">");
  await state.ready;
  const reports = recordReports(state);
  await bus.prune({ keep: 1 });
  await server.kill();
  await server.restart();
  await until("the reload", () => reports.length > 0);
  await bus.publish("c", 1);
  await until("a later event", () => state.has("c"));
  assert.deepEqual(reports, ["-a", "c=1"]);
});

Deno.test("a state on Redis drops a trimmed topic when it reconnects", async () => {
  await using server = await TestRedis.start();
  await using bus = await openBus(server.url());
  for (const topic of ["a", "b"]) await bus.publish(topic, 1);
  using state = bus.state(">");
  await state.ready;
  const reports = recordReports(state);
  await server.run("XTRIM", "ollie", "MAXLEN", "1");
  await server.run("CLIENT", "KILL", "TYPE", "normal");
  await until("the reload", () => reports.length > 0);
  await bus.publish("c", 1);
  await until("a later event", () => state.has("c"));
  assert.deepEqual(reports, ["-a", "c=1"]);
});

Deno.test("the state of a connected Spoke reloads when the bus of its hub has lost events", async () => {
  await using server = await TestRedis.start();
  await using bus = await openBus(server.url());
  await using hub = await serveHub(bus, { port: 0 });
  await using spoke = new Spoke(hub.url);
  using state = spoke.state(">");
  await state.ready;
  const reports = recordReports(state);
  await bus.publish("a", 1);
  await until("the first event", () => state.has("a"));
  await server.restartEmpty();
  await until("the reload", () => !state.has("a"));
  await bus.publish("b", 1);
  await until("a later event", () => state.has("b"));
  assert.deepEqual(reports, ["a=1", "-a", "b=1"]);
});
