/** A clock that was wrong for a while and has been corrected, or that leaves summer time. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/mod.ts";
import { RETAIN_HEADER } from "../../lib/core/event/headers.ts";
import { Spoke } from "../../lib/spoke/mod.ts";
import { until } from "../support/deadline.ts";
import { OLLIE, ollie, Running, startListening, succeed } from "../support/ollie.ts";
import { temporaryDirectory } from "../support/temporary.ts";

const HOUR_MS = 3_600_000;
const RETAINED = { [RETAIN_HEADER]: "true" };
const FAKETIME = ["faketime", "--exclude-monotonic", "-f"];

/** Runs ollie with a clock that is wrong by an offset, such as `+365d`. */
async function runShifted(offset: string, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await ollie(args, { under: [...FAKETIME, offset] });
  assert.equal(code, 0, stderr);
  return stdout;
}

/** Returns the time until the only recurring event is due, in milliseconds. */
async function measureWait(bus: string): Promise<number> {
  return Date.parse(JSON.parse(await succeed("later", "--json", bus)).time) - Date.now();
}

function countEvents(bus: string): number {
  return [...Deno.readDirSync(`${bus}/events`)].length;
}

Deno.test("a schedule goes on after one tick a year ahead", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await succeed("pub", "--cron", "* * * * * *", "-d", "", path, "beat");
  await runShifted("+365d", "tick", path);
  assert.equal(countEvents(path), 1);
  await runShifted("+1s", "tick", path);
  assert.equal(countEvents(path), 2);
  assert(await measureWait(path) <= 2000);
});

Deno.test("a schedule that was added a year ahead occurs, although no process runs at its time", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const hour = (new Date().getUTCHours() + 6) % 24;
  await runShifted("+365d", "pub", "--cron", `0 ${hour} * * *`, "--tz", "UTC", "-d", "", path, "backup");
  await succeed("tick", path);
  assert.equal(countEvents(path), 0);
  await runShifted("+12h", "tick", path);
  await runShifted("+13h", "tick", path);
  assert.equal(countEvents(path), 1);
});

Deno.test("a boot with a clock that is years behind repeats no occurrence", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const hour = (new Date().getUTCHours() + 6) % 24;
  await runShifted("-2d", "pub", "--cron", `0 ${hour} * * *`, "--tz", "UTC", "-d", "", path, "backup");
  await succeed("tick", path);
  await runShifted("-3650d", "tick", path);
  await succeed("tick", path);
  assert.equal(countEvents(path), 1);
  assert(await measureWait(path) < 7 * HOUR_MS);
});

for (const kind of ["a directory", "mem:"]) {
  Deno.test(`a hub on ${kind} follows a clock that is set back by a year while it runs`, async () => {
    using directory = temporaryDirectory();
    const offset = `${directory.path}/offset`;
    Deno.writeTextFileSync(offset, "+365d");
    const fromFile = ["env", "-u", "FAKETIME", `FAKETIME_TIMESTAMP_FILE=${offset}`, "FAKETIME_CACHE_DURATION=1"];
    // Landlock lets a server read the directory of this variable.
    fromFile.push(`SSL_CERT_DIR=${directory.path}`);
    const bus = kind === "mem:" ? kind : `${directory.path}/bus`;
    // faketime passes no signal on, so `timeout` kills all processes of its group.
    const wrapped = ["timeout", "600", ...FAKETIME, "+0", ...fromFile];
    await using hub = new Running([...wrapped, ...OLLIE, "hub", "--listen", "0", bus]);
    using _stop = { [Symbol.dispose]: () => Deno.kill(-hub.pid, "SIGKILL") };
    const address = (await hub.listening()).replace("http", "ws");
    await using sub = await Running.sub("-m", "-n", "-f", "{time}", address);
    await succeed("pub", "--cron", "* * * * * *", "-d", "", address, "beat");
    const isAhead = async () => Date.parse(await sub.stdout.next() ?? "") > Date.now() + HOUR_MS;
    assert(await isAhead());
    Deno.writeTextFileSync(`${offset}.new`, "+0");
    Deno.renameSync(`${offset}.new`, offset);
    await until("an event with the right date", async () => !await isAhead());
    assert(!await isAhead());
  });
}

for (const isIndexed of [false, true]) {
  const when = isIndexed ? "a reader has seen it" : "no reader runs";
  Deno.test(`an event from the future is the newest only until the next one, if ${when}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    const readNewest = async () => {
      await using bus = new DirectoryBus(path);
      const texts = [];
      for (const from of ["latest", "retained", { last: 1 }] as const) {
        for await (const event of bus.subscribe(">", { from, until: "now" })) texts.push(event.text());
      }
      return texts.join();
    };
    await succeed("pub", "--retain", "-d", "before", path, "heating");
    await runShifted("+365d", "pub", "--retain", "-d", "wrong", path, "heating");
    if (isIndexed) assert.equal(await readNewest(), "wrong,wrong,wrong");
    await succeed("pub", "--retain", "-d", "right", path, "heating");
    assert.equal(await readNewest(), "right,right,right");
    assert(Date.parse(JSON.parse(await succeed("topics", "--json", path)).last) <= Date.now());
    // The wrong date does not count when its time has come, either.
    assert.equal(await runShifted("+400d", "sub", "--latest", "-f", "text", path), "heating right\n");
    await succeed("prune", "--older-than", "1ms", "--keep-latest", path);
    assert.equal(await readNewest(), "right,right,right");
  });
}

Deno.test("the state that a script publishes after a boot 20 minutes behind stays once the clock is right", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  // faketime cannot date files.
  const publishAhead = async (seconds: number, ...args: string[]) => {
    await runShifted(`+${seconds}`, "pub", ...args);
    Deno.utimeSync(`${path}/events`, 0, new Date(Date.now() + seconds * 1000));
  };
  await publishAhead(1200, "--retain", "-d", "open", path, "valve");
  await succeed("pub", "--retain", "-d", "closed", path, "valve");
  await publishAhead(1500, "-d", "21", path, "sensor");
  assert.equal(await runShifted("+1510", "sub", "--retained", "-f", "text", path), "valve closed\n");
});

for (const topic of ["door", "other"]) {
  Deno.test(`a late copy does not become the state when the topic ${topic} has an event from the future`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await runShifted("+1h", "pub", "--retain", "-d", "wrong", path, topic);
    await using bus = new DirectoryBus(path);
    const readState = async () =>
      (await bus.subscribe("door", { from: "retained", until: "now" }).next()).value?.text();
    await bus.publish("door", "closed", { headers: RETAINED });
    assert.equal(await readState(), "closed");
    await bus.publish("door", "open", { headers: RETAINED, time: "2020-01-01T00:00:00.000000000Z" });
    assert.equal(await readState(), "closed");
    await succeed("prune", "--older-than", "1ms", path);
    assert.equal(await readState(), "closed");
  });
}

Deno.test("a page, a long poll and a 9P file take the event that follows one from the future", async () => {
  using directory = temporaryDirectory();
  const [bus, socket] = [`${directory.path}/bus`, `unix:${directory.path}/9p`];
  await runShifted("+365d", "pub", "-d", "wrong", bus, "heating");
  const { running, address } = await startListening("hub", ["--listen", "0", "--9p", socket, bus]);
  await using _hub = running;
  await using spoke = new Spoke(address.replace("http", "ws"));
  const state = spoke.state("heating");
  await state.ready;
  const readFile = () => succeed("9p", "-a", socket, "read", "topics/heating");
  const first = await fetch(`${address}/last/heating`);
  assert.deepEqual([state.get("heating")?.detail, await first.text(), await readFile()], ["wrong", "wrong", "wrong"]);
  const headers = { "if-none-match": first.headers.get("etag") ?? "", "prefer": "wait=60" };
  const next = fetch(`${address}/last/heating`, { headers });
  await succeed("pub", "-d", "right", bus, "heating");
  assert.equal(await (await next).text(), "right");
  await until("the change", async () => state.get("heating")?.detail === "right" && await readFile() === "right");
});

Deno.test("doctor finds no wrong clock in a bus without events", async () => {
  using directory = temporaryDirectory();
  await succeed("pub", "--in", "1h", "-d", "", directory.path, "later");
  assert.match((await ollie(["doctor", directory.path])).stdout, /^ok +clock /m);
});

Deno.test("jobs that ended in the future do not push later ones out of the history", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const work = ["work", "-g", "g", "--history", "1", "--drain", path, "--", "true"];
  await succeed("pub", "-d", "", path, "old");
  await runShifted("+365d", ...work);
  await succeed("pub", "-d", "", path, "new");
  await ollie(work);
  assert.equal(JSON.parse(await succeed("jobs", "list", "--json", path)).topic, "new");
});

Deno.test("in the hour that the clocks repeat, --at takes the occurrence that is still to come", async () => {
  // Berlin has 02:10 at both of these times.
  for (const hour of ["00", "01"]) {
    using directory = temporaryDirectory();
    const seconds = Math.round((Date.parse(`2099-10-25T${hour}:10Z`) - Date.now()) / 1000);
    for (const time of ["02:50", "2099-10-25T02:50"]) {
      await runShifted(`+${seconds}`, "pub", "--at", `${time}[Europe/Berlin]`, "-d", "", directory.path);
    }
    const times = (await succeed("later", directory.path)).match(/^\S+/gm);
    assert.deepEqual(times, Array(2).fill(`2099-10-25T${hour}:50:00.000000000Z`));
  }
});
