/** A bus publishes its due events and removes its expired ones while it has a subscriber, a server or retention. */
import assert from "node:assert/strict";
import { openRawBus, type RawBus, type RawBusOptions } from "../../../lib/backends/mod.ts";
import { sleep } from "../../../lib/platform/async/timers.ts";
import { realTime } from "../../../lib/platform/time/clock.ts";
import { Hub, serveHub } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import { until } from "../../support/deadline.ts";
import { ollie } from "../../support/ollie.ts";
import { storedTexts } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** The reasons for upkeep, apart from retention. */
const USERS: Record<string, (bus: RawBus) => AsyncDisposable | Promise<AsyncDisposable>> = {
  "a subscriber": (bus) => bus.subscribe("other"),
  "a worker": (bus) => bus.work("group", "other"),
  "a hub": (bus) => {
    const hub = new Hub(bus);
    return { [Symbol.asyncDispose]: () => hub.close() };
  },
  "a 9P server": (bus) => serveNinep(bus, { listen: "tcp:127.0.0.1:0" }),
  "an MQTT server": (bus) => serveMqtt(bus, { port: 0 }),
  "an ntfy server": (bus) => serveNtfy(bus, { port: 0 }),
};

/** Opens a bus whose first check for expired events is due already. */
async function openOverdue(address: string, options?: RawBusOptions): Promise<RawBus> {
  using _past = replaceMethod(realTime, "now", () => -60_000);
  return await openRawBus(address, options);
}

/** Leaves an event that has expired, and one that is due. */
async function neglect(address: string): Promise<void> {
  await using bus = await openRawBus(address);
  await bus.publish("expired", "", { ttlMs: 1 });
  const due = Date.now() + 20;
  await bus.publish("due", "", { due: new Date(due).toISOString() });
  await until("the due time", () => Date.now() > due);
}

async function countDelayed(address: string): Promise<number | undefined> {
  await using bus = await openRawBus(address);
  return (await bus.later?.list())?.length;
}

async function awaitUpkeep(bus: RawBus): Promise<void> {
  await until("no expired event", async () => (await bus.prune({ dryRun: true })).events === 0);
  await until("no delayed event", async () => (await bus.later?.list())?.length === 0);
}

for (const scheme of ["dir", "sqlite"]) {
  const test = (name: string, run: (address: string) => Promise<void>) =>
    Deno.test(`${scheme}: ${name}`, async () => {
      using directory = temporaryDirectory();
      await run(`${scheme}:${directory.path}/bus`);
    });

  for (const [user, start] of Object.entries(USERS)) {
    test(`a bus does its upkeep while it has ${user}`, async (address) => {
      await neglect(address);
      await using bus = await openOverdue(address, { log: assert.fail });
      await using _ = await start(bus);
      await awaitUpkeep(bus);
    });
  }

  test("a bus does its upkeep while it has retention", async (address) => {
    await neglect(address);
    await using bus = await openRawBus(address, { retention: { keep: 10 } });
    await awaitUpkeep(bus);
  });

  test("a bus that is closed at once does not start its retention", async (address) => {
    await using bus = await openRawBus(address);
    await bus.publish("a", "kept");
    const logged: string[] = [];
    const closed = await openRawBus(address, { retention: { keep: 0 }, log: (line) => logged.push(line) });
    await closed.close();
    assert.deepEqual([await storedTexts(bus), logged], [["kept"], []]);
  });

  test("a read of stored events publishes a due event, even if it is cancelled at once", async (address) => {
    await neglect(address);
    {
      await using bus = await openRawBus(address);
      await bus.subscribe("other", { until: "now" }).return();
    }
    assert.equal(await countDelayed(address), 0);
  });

  test("ollie sub publishes a due event before it exits", async (address) => {
    await using bus = await openRawBus(address);
    await bus.publish("color", "red");
    await storedTexts(bus);
    await bus.close();
    await neglect(address);
    assert.equal((await ollie(["sub", "-e", "color", address])).stdout, "red");
    assert.equal(await countDelayed(address), 0);
  });

  test("a second subscriber gets upkeep beside a read of stored events", async (address) => {
    await using bus = await openOverdue(address);
    await bus.subscribe("other").return();
    await neglect(address);
    await using _read = bus.subscribe(">", { from: "start", until: "now" });
    await using _subscriber = bus.subscribe("other");
    await bus.publish("soon", "", { due: new Date(Date.now() + 50).toISOString() });
    await awaitUpkeep(bus);
  });

  for (const [user, options] of [["another read", { until: "now" }], ["a live subscriber", {}]] as const) {
    test(`${user} publishes a due event while a read of stored events is open`, async (address) => {
      await neglect(address);
      await using bus = await openRawBus(address);
      await using _read = bus.subscribe(">", { from: "start", until: "now" });
      await until("the first event", async () => await countDelayed(address) === 0);
      await neglect(address);
      await using _ = bus.subscribe("other", options);
      await until("the second event", async () => await countDelayed(address) === 0);
    });
  }
}

Deno.test("a wrong field of retention or of the options of prune throws, and names the right one", async () => {
  using directory = temporaryDirectory();
  const mistakes: [options: object, message: RegExp][] = [
    [{ keeep: 5 }, /the option keeep is unknown; did you mean keep\?/],
    [{ keep: "5" }, /the option keep takes a whole number from 0, not "5"/],
    [{ rules: [{ keep: 1, filter: "a" }, { olderThan: 5 }] }, /rules\[1\]: .* did you mean olderThanMs\?/],
    [{ rules: [{ rules: [] }] }, /rules\[0\]: the option rules is unknown/],
  ];
  for (const address of [directory.path, `sqlite:${directory.path}/bus.db`, "mem:"]) {
    await using bus = await openRawBus(address);
    for (const [options, message] of mistakes) {
      await assert.rejects(openRawBus(address, { retention: options }), { code: "invalid", message });
      await assert.rejects(bus.prune(options), { code: "invalid", message });
    }
  }
});

Deno.test("the client of a server ignores retention with a warning, and refuses to prune", async () => {
  await using served = await openRawBus("mem:", { retention: { keep: 1 }, log: assert.fail });
  assert.equal((await served.prune({ keep: 1 })).events, 0);
  await using hub = await serveHub(served, { port: 0 });
  await using files = await serveNinep(served, { listen: "tcp:127.0.0.1:0" });
  for (const address of [hub.url.replace("http", "ws"), files.addresses[0]]) {
    const log: string[] = [];
    await using bus = await openRawBus(address, { retention: { keep: 1 }, log: (line) => log.push(line) });
    assert.match(log.join(), /ignores the option retention: only its server can remove events/);
    await assert.rejects(bus.prune({ keep: 1 }), { code: "unsupported" });
  }
});

for (const scheme of ["dir", "sqlite"]) {
  const test = (name: string, run: (address: string, backUp: () => Promise<void>) => Promise<void>) =>
    Deno.test(`${scheme}: ${name}`, async () => {
      using directory = temporaryDirectory();
      const backUp = async () => {
        await using bus = await openRawBus(`${scheme}:${directory.path}/bus`);
        await bus.backup(`${directory.path}/copy`);
      };
      await neglect(`${scheme}:${directory.path}/bus`);
      await backUp();
      await run(`${scheme}:${directory.path}/copy`, backUp);
    });

  test("a subscriber leaves a backup as it is, so that the next backup replaces it", async (address, backUp) => {
    {
      await using copy = await openOverdue(address);
      await using subscription = copy.subscribe("other");
      await subscription.ready;
      // The upkeep has no result to wait for. Elsewhere it takes a few milliseconds.
      await sleep(200);
      assert.deepEqual([(await copy.prune({ dryRun: true })).events, await countDelayed(address)], [1, 1]);
    }
    await backUp();
  });

  for (const user of ["a worker", "a hub"]) {
    test(`a restored bus does its upkeep once it has ${user}`, async (address) => {
      await using bus = await openOverdue(address, { log: assert.fail });
      await using _ = await USERS[user](bus);
      await until("no delayed event", async () => (await bus.later?.list())?.length === 0);
    });
  }

  test("a restored bus does its upkeep once it has retention", async (address) => {
    await using bus = await openRawBus(address, { retention: { keep: 10 } });
    await awaitUpkeep(bus);
  });

  test("the subscriber of a restored bus receives its due event after ollie pub", async (address) => {
    await using bus = await openRawBus(address);
    await using events = bus.subscribe("due");
    await events.ready;
    assert.equal((await callOllie(["pub", "-d", "x", address, "other"])).code, 0);
    assert.equal((await events.next()).value?.topic, "due");
  });

  Deno.test(`${scheme}: ollie tick puts a restored bus to use, even if no event is due`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`${scheme}:${directory.path}/bus`);
    await bus.publish("later", "", { due: "2200-01-01T00:00:00Z" });
    await bus.backup(`${directory.path}/copy`);
    const run = async (command: string) => (await callOllie([command, `${scheme}:${directory.path}/copy`])).stdout;
    assert.match(await run("doctor"), /it is a backup, whose schedules wait/);
    await run("tick");
    assert.match(await run("doctor"), /you can publish|copy is a bus/);
  });
}
