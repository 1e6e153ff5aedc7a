/**
 * A name that gets no turn delays no other name. The paused name is the first to use each feature, so it starts each
 * loop that clients share. Such a loop would stop for all if it ran on that name's account.
 */
import assert from "node:assert/strict";
import { Client, runFor } from "../../../lib/platform/async/fair_share.ts";
import { FIND_USAGE } from "../../../lib/servers/auth/limiter.ts";
import type { Usage } from "../../../lib/servers/auth/usage.ts";
import { HubBus, type RawBus } from "../../../lib/backends/mod.ts";
import { ClientLimiter, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { until, within } from "../../support/deadline.ts";
import { takeTexts } from "../../support/reading.ts";
import { PausedAccount } from "../../support/turns.ts";
import { TestClient } from "../mqtt/mqtt_client.ts";

const RIGHTS = "pub=chat.> sub=chat.> schedule=chat.> work=*";

/** Charges the name `eve` to an account that the test pauses. */
export class PausingLimiter extends ClientLimiter {
  readonly eve = new PausedAccount();

  override [FIND_USAGE](name: string): Usage {
    const usage = super[FIND_USAGE](name);
    return name === "eve" ? Object.assign(usage, { account: this.eve }) : usage;
  }
}

/** Checks that `ann` can use each feature of a hub and an MQTT server on a bus, while `eve` is paused. */
export async function checkPausedName(bus: RawBus, { hasJobs = true } = {}): Promise<void> {
  await using stack = new AsyncDisposableStack();
  // This client does not even get its first turn.
  runFor(new Client(stack.use(new PausedAccount())), () => {
    stack.use(bus.subscribe(">", { from: "start" }));
    if (hasJobs) stack.use(bus.work("group", "chat.job"));
  });
  const limiter = new PausingLimiter();
  const tokens = await Tokens.parse(`eve eve ${RIGHTS}\nann ann ${RIGHTS}\n`);
  const hub = stack.use(await serveHub(bus, { port: 0, transport: "ws", tokens, limiter }));
  const mqtt = stack.use(await serveMqtt(bus, { port: 0, tokens, limiter }));
  const url = hub.url.replace("http", "ws");
  const connect = async (token: string) => {
    const device = stack.use(
      await TestClient.connect(mqtt.url, { protocolVersion: 5, username: "x", password: token }),
    );
    await device.client.subscribeAsync("$share/all/chat/shared");
    const spoke = stack.use(new Spoke(url, { token }));
    const room = spoke.presence("chat.room");
    await room.ready;
    const remote = stack.use(new HubBus(url, { token }));
    const events = remote.subscribe("chat.a", { from: "start" });
    await events.ready;
    const jobs = hasJobs ? remote.work("group", "chat.job") : undefined;
    await jobs?.ready;
    return { device, spoke, room, remote, events, jobs };
  };

  await limiter.eve.runUnpaused(async () => {
    const { remote, spoke } = await connect("eve");
    await remote.publish("chat.a", "1");
    if (hasJobs) await remote.publish("chat.a", "never", { due: "2999-01-01" });
    // These are under way when the pause begins.
    for (let i = 0; i < 50; i++) {
      remote.subscribe("chat.>", { until: { before: "2999-01-01" } }).next().catch(() => {});
      spoke.history("chat.>").catch(() => {});
    }
    await remote.ping();
  });
  using _pause = limiter.eve;

  const { device, spoke, room, remote, events, jobs } = await within(connect("ann"), "the connections");
  await until("the members", () => room.members.length === 2);
  await within(remote.publish("chat.a", "2"), "a receipt");
  assert.deepEqual(await within(takeTexts(events, 2), "the events"), ["1", "2"]);
  assert.equal((await within(spoke.history("chat.a"), "a page")).events.length, 2);
  // The clients of a shared subscription and the workers of a group take turns, so `eve` gets some.
  for (let i = 0; i < 3; i++) await remote.publish("chat.shared", "3");
  assert.equal((await device.next()).text, "3");
  if (jobs === undefined) return;
  for (let i = 0; i < 3; i++) await remote.publish("chat.job", "4");
  await (await within(jobs.next(), "a job")).value?.ack();
  assert.equal((await within(remote.groups.list(), "the groups")).length, 1);
  await remote.publish("chat.a", "5", { due: new Date(Date.now() + 100).toISOString() });
  assert.deepEqual(await within(takeTexts(events, 1), "the delayed event"), ["5"]);
}
