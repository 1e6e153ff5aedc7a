/** A hub that is down for longer than a lease, for a test of any bus. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { replaceMethod } from "../../../support/replace.ts";

const OUTAGE_MS = 2 * 3_600_000;

export async function startHub(address: string) {
  const stack = new AsyncDisposableStack();
  const bus = stack.use(await openRawBus(address));
  const { url } = stack.use(await serveHub(bus, { port: 0, dashboard: false }));
  const post = async (path: string) => {
    const response = await fetch(`${url}/work/g${path}`, { method: "POST" });
    await response.bytes();
    return response;
  };
  return Object.assign(stack, { bus, post });
}

/** Leases a job for an hour and without retries, stops the hub, and sets the clock two hours ahead. */
export async function leaseUntilOutage(address: string) {
  await using hub = await startHub(address);
  const { id } = await hub.bus.publish("shard", "");
  const token = (await hub.post("?lease=1h&retries=0")).headers.get("ollie-job");
  await hub.disposeAsync();
  const { now } = Date;
  let offsetMs = OUTAGE_MS;
  return { ...replaceMethod(Date, "now", () => now() + offsetMs), id, token, prolong: () => offsetMs += OUTAGE_MS };
}

/** Checks on an empty bus that the outage costs a live worker no attempt. */
export async function checkRenewalAfterOutage(address: string): Promise<void> {
  using outage = await leaseUntilOutage(address);
  await using hub = await startHub(address);
  assert.equal((await hub.post(`/${outage.token}/extend`)).status, 204);
  const job = await hub.bus.groups?.job("g", outage.id);
  assert.deepEqual([job?.state, job?.failures], ["running", 0]);
  assert.equal((await hub.post(`/${outage.token}/done`)).status, 204);
}
