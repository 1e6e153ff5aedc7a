/** The lease of an HTTP worker while its hub is down. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { skipTime } from "../../../support/turns.ts";
import { checkRenewalAfterOutage, leaseUntilOutage, startHub } from "./lease_outage.ts";

for (const store of ["dir:", "sqlite:"]) {
  Deno.test(`on ${store}, a worker renews its lease at a hub that was down for longer`, async () => {
    using directory = temporaryDirectory();
    await checkRenewalAfterOutage(`${store}${directory.path}/bus`);
  });
}

Deno.test("a lease outlasts the downtime of its hub, and expires if its worker does not return", async () => {
  using directory = temporaryDirectory();
  const address = `sqlite:${directory.path}/bus`;
  using outage = await leaseUntilOutage(address);
  await using operator = await openRawBus(address);
  const readJob = async () => await operator.groups?.job("g", outage.id);
  assert.equal((await readJob())?.state, "running");
  await using _hub = await startHub(address);
  const readExpiry = async () => Date.parse((await operator.groups?.workers("g"))?.[0].lease?.expires ?? "");
  await until("a longer lease", async () => await readExpiry() > Date.now());
  assert(await readExpiry() <= Date.now() + 300_000);
  outage.prolong();
  await until("the job's death", async () => (await readJob())?.state === "dead");
});

Deno.test("a worker renews its lease at a hub that was frozen for longer", async () => {
  using directory = temporaryDirectory();
  const address = `sqlite:${directory.path}/bus`;
  using outage = await leaseUntilOutage(address);
  await using hub = await startHub(address);
  assert.equal((await hub.post(`/${outage.token}/extend`)).status, 204);
  outage.prolong();
  skipTime(4000);
  assert.equal((await hub.post(`/${outage.token}/extend`)).status, 204);
});

Deno.test("without a hub, an operator can cancel a job whose lease has run out", async () => {
  using directory = temporaryDirectory();
  const address = `sqlite:${directory.path}/bus`;
  using outage = await leaseUntilOutage(address);
  await using operator = await openRawBus(address);
  await operator.groups?.cancel("g", [outage.id]);
  assert.equal((await operator.groups?.job("g", outage.id))?.state, "cancelled");
});
