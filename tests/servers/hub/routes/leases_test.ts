/** A hub watches the token of an HTTP client for as long as its lease lasts, and watches only so many leases. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { realTime, type Timer } from "../../../../lib/platform/time/clock.ts";
import { OriginPolicy } from "../../../../lib/servers/auth/origin_policy.ts";
import { createDenoPeer } from "../../../../lib/servers/http/transports/deno.ts";
import { Tokens } from "../../../../lib/servers/hub/mod.ts";
import { HubServer } from "../../../../lib/servers/hub/routes/server.ts";
import { until } from "../../../support/deadline.ts";
import { replaceMethod } from "../../../support/replace.ts";

const HOUR_MS = 3_600_000;

/** Returns a function that lets an hour pass for the timers of leases. They are those of whole hours. */
function fakeHours(resources: AsyncDisposableStack): () => void {
  const pending = new Map<Timer | undefined, { hours: number; readonly callback: () => void }>();
  const { setTimeout, clearTimeout } = realTime;
  resources.use(replaceMethod(realTime, "setTimeout", (callback, delayMs = 0) => {
    const timer = setTimeout(callback, delayMs);
    if (delayMs > 0 && delayMs % HOUR_MS === 0) pending.set(timer, { hours: delayMs / HOUR_MS, callback });
    return timer;
  }));
  resources.use(replaceMethod(realTime, "clearTimeout", (timer) => (pending.delete(timer), clearTimeout(timer))));
  return () => {
    for (const timer of pending.values()) if (--timer.hours === 0) timer.callback();
  };
}

/** Starts a hub with room for two leases. Bob has one for a day, and Ann has one for two hours. */
async function leaseJobs(annQuery = "") {
  const resources = new AsyncDisposableStack();
  const passHour = fakeHours(resources);
  const bus = resources.use(new MemoryBus());
  const policy = new OriginPolicy({ loopback: false, addressesOnly: false, allowed: [] });
  const tokens = await Tokens.parse("ann ann all\nbob bob all");
  const server = new HubServer(bus, policy, { tokens, maxLeases: 2 });
  resources.defer(() => server.close());
  await server.hub.ready;
  const post = (token: string, path: string) => {
    const headers = { authorization: `Bearer ${token}` };
    const request = new Request(`http://localhost/work/g${path}`, { method: "POST", headers });
    return server.handle(request, createDenoPeer(request, undefined));
  };
  await resources.use(bus.work("g", "a")).ready;
  for (const payload of ["bob", "ann"]) await bus.publish("a", payload);
  await post("bob", "?lease=24h");
  const lease = (await post("ann", `?lease=2h${annQuery}`)).headers.get("ollie-job");
  return {
    /** Takes steps that are separated by spaces: `hour`, or an action on Ann's lease. */
    async run(steps: string): Promise<void> {
      for (const step of steps.split(" ")) {
        if (step === "hour") passHour();
        else assert.equal((await post("ann", `/${lease}/${step}`)).status, 204, step);
      }
    },
    groups: bus.groups,
    /** Publishes a spare job, and asks for a job. */
    take: () => bus.publish("a", "spare").then(() => post("bob", "?lease=1h")),
    /** Returns the tokens that the hub checks again when its verifier changes. */
    async listWatched(): Promise<string[]> {
      const asked: string[] = [];
      await server.changeTokens({ authenticate: (token) => (asked.push(token), tokens.authenticate(token)) });
      return asked.sort();
    },
    revokeAnn: async () => server.changeTokens(await Tokens.parse("bob bob all")),
    countRunning: async () => (await bus.groups.jobs("g", ["running"])).length,
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

/** Each row has the steps up to the last hour of Ann's lease, and a step that ends it. */
const LEASES = [
  ["hour", "hour"],
  ["hour log", "hour"],
  ["hour extend hour", "hour"],
  ["hour extend?lease=3h hour hour", "hour"],
  ["extend?lease=3h hour extend hour hour", "hour"],
  ["extend?lease=3h extend?lease=1h", "hour"],
  ["hour", "done"],
  ["hour", "retry"],
  ["hour", "fail"],
  ["hour", "release"],
];

for (const [steps, lastStep] of LEASES) {
  Deno.test(`a lease counts towards the limit of a hub after "${steps}", until "${lastStep}"`, async () => {
    await using hub = await leaseJobs();
    await hub.run(steps);
    const refused = await hub.take();
    assert.deepEqual([refused.status, refused.headers.get("retry-after")], [503, "5"]);
    await hub.run(lastStep);
    assert.deepEqual(await hub.listWatched(), ["bob"]);
    assert.deepEqual([(await hub.take()).status, (await hub.take()).status], [200, 503]);
  });

  if (lastStep !== "hour") continue;
  Deno.test(`a hub gives back the job of a token that is revoked after "${steps}"`, async () => {
    await using hub = await leaseJobs();
    await hub.run(steps);
    await hub.revokeAnn();
    await until("the release of one job", async () => await hub.countRunning() === 1);
  });
}

Deno.test("the job of a revoked token waits for its grace period", async () => {
  await using hub = await leaseJobs("&grace=10m");
  await hub.revokeAnn();
  await until("the release of one job", async () => await hub.countRunning() === 1);
  const { due = "" } = (await hub.groups.jobs("g")).find(({ state }) => state !== "running") ?? {};
  assert(Date.parse(due) > Date.now(), `the job is due at "${due}"`);
});
