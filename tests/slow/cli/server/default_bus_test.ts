/** A server that was given no bus refuses the schedules and the work groups that its restart would lose. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { OLLIE, ollie, Running, startServer } from "../../../support/ollie.ts";

const REFUSAL = /the server was given no bus, .* with a bus, such as a directory, or with mem: /;

/** Starts a hub with 9P and ntfy, and returns their addresses. */
async function startAll(variables: readonly string[], operands: readonly string[]) {
  const listeners = ["-l", "0", "--9p", "tcp:127.0.0.1:0", "--ntfy", "0"];
  const running = new Running(["env", "-u", "OLLIE_BUS", ...variables, ...OLLIE, "hub", ...listeners, ...operands]);
  const addresses = {
    hub: await running.listening(),
    ninep: await running.listening(),
    ntfy: await running.listening(),
  };
  return { ...addresses, [Symbol.asyncDispose]: () => running[Symbol.asyncDispose]() };
}

async function post(url: string, headers: HeadersInit = {}): Promise<string> {
  const response = await fetch(url, { method: "POST", body: "tea", headers });
  return `${response.status} ${await response.text()}`;
}

Deno.test("a hub without a bus refuses schedules and work groups on each interface", async () => {
  await using all = await startAll([], []);
  for (const address of [all.hub, all.ninep]) {
    await using bus = await openRawBus(address);
    for (const options of [{ due: "2999-01-01T00:00Z" }, { cron: "0 0 1 1 *", timeZone: "UTC" }]) {
      await assert.rejects(bus.publish("reminder", "tea", options), { code: "unsupported", message: REFUSAL });
    }
    await bus.ping();
    assert.deepEqual([bus.capabilities.scheduling, bus.capabilities.work], [false, false]);
  }
  assert.match(await post(`${all.hub}/pub/reminder?due=1h`), REFUSAL);
  assert.match(await post(`${all.hub}/work/g?wait=1`), REFUSAL);
  assert.match(await post(`${all.ntfy}/reminder`, { delay: "1h" }), REFUSAL);
  assert.match((await ollie(["work", "-g", "g", "--drain", all.hub, "--", "true"])).stderr, REFUSAL);
  assert.match((await ollie(["9p", "-a", all.ninep, "rdwr", "work/g"])).stderr, REFUSAL);
  for (const path of ["work", "later"]) assert.deepEqual(await (await fetch(`${all.hub}/${path}`)).json(), []);
});

Deno.test("a hub without a bus delivers an event that is due already", async () => {
  await using all = await startAll([], []);
  await using bus = await openRawBus(all.hub);
  await using events = bus.subscribe("reminder");
  await events.ready;
  await bus.publish("reminder", "tea", { due: "2020-01-01T00:00Z", key: "tea" });
  assert.equal((await events.next()).value?.text(), "tea");
});

Deno.test("a hub accepts schedules and work groups if its operand or $OLLIE_BUS is mem:", async () => {
  for (const [variables, operands] of [[[], ["mem:"]], [["OLLIE_BUS=mem:"], []]]) {
    await using all = await startAll(variables, operands);
    assert.match(await post(`${all.hub}/pub/reminder?due=1h`), /^200 /);
    assert.equal((await ollie(["work", "-g", "g", "--drain", all.hub, "--", "true"])).code, 0);
  }
});

Deno.test("ollie serve9p without a bus refuses a delayed event", async () => {
  const { running, address } = await startServer("--listen", "tcp:127.0.0.1:0");
  await using _server = running;
  assert.match((await ollie(["pub", "--in", "1h", "-d", "tea", address, "reminder"])).stderr, REFUSAL);
});
