/** No event is lost or repeated under load, or when processes are killed or stopped. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { DirectoryPublisher } from "../../../lib/backends/directory/publish/publisher.ts";
import { until } from "../../support/deadline.ts";
import { OLLIE, Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

function listFiles(path: string): string[] {
  return Array.from(Deno.readDirSync(path), ({ name }) => name);
}

/** Long enough that a partial payload would be noticed. */
const FILLING = "x".repeat(500);

/**
 * Publishes lines with `ollie pub --lines -v` and returns the ids that `pub` has reported. After a kill, a new process
 * continues with the first line without an id.
 *
 * @param kills number of lines after which each process is killed; the last one is not
 */
async function writeLines(bus: string, topic: string, lines: string[], kills: number[] = []): Promise<string[]> {
  const reported: string[] = [];
  while (reported.length < lines.length) {
    await using pub = new Running([...OLLIE, "pub", "-lv", bus, topic]);
    const kill = kills.pop();
    const written = pub.write(lines.slice(reported.length).map((line) => `${line}\n`).join("")).then(() =>
      pub.closeInput()
    );
    // The reported ids show whether `pub` has published all lines.
    written.catch(() => {});
    for (let i = 0, id; i !== kill && (id = await pub.stdout.next()) !== undefined; i++) reported.push(id);
    pub.signal("SIGKILL");
    reported.push(...await pub.stdout.rest());
  }
  return reported;
}

Deno.test("each event that 8 publishers report as published is delivered once, also if one is killed again and again", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  await using sub = await Running.sub("-m", "-f", "json", bus);
  const writers = Array.from({ length: 8 }, (_, writer) => {
    const lines = Array.from({ length: 2000 }, (_, i) => `${writer} ${i} ${FILLING}`);
    const kills = writer === 0 ? Array.from({ length: 12 }, () => Math.floor(Math.random() * 300)) : [];
    return writeLines(bus, writer % 2 === 0 ? "even" : "odd", lines, kills);
  });
  const delivered = new Set<string>();
  const reading = (async () => {
    for (let line; (line = await sub.stdout.next()) !== undefined;) {
      const { id, payload, topic } = JSON.parse(line);
      assert(!delivered.has(id), `${id} was delivered twice`);
      delivered.add(id);
      assert.match(payload, /^[0-7] \d+ x{500}$/);
      assert.equal(topic, Number(payload[0]) % 2 === 0 ? "even" : "odd");
    }
  })();
  const reported = (await Promise.all(writers)).flat();
  assert.equal(reported.length, 16_000);
  assert.equal(new Set(reported).size, 16_000);
  const files = listFiles(`${bus}/events`);
  await until("the delivery of all", () => delivered.size >= files.length);
  sub.signal("SIGTERM");
  await reading;
  assert.deepEqual(reported.filter((id) => !delivered.has(id)), []);
  assert.deepEqual([...delivered].sort(), files.sort());
  for (const name of files) assert.equal(Deno.readTextFileSync(`${bus}/events/${name}`).match(/x*$/)?.[0], FILLING);
  const orphans = listFiles(`${bus}/tmp`);
  // Each kill leaves at most one batch.
  assert(orphans.length <= 12 * 100, `${orphans.length} orphans of 12 kills`);
});

Deno.test("a subscriber that is stopped while 40,000 events are published delivers each once, in order, in little memory", async () => {
  using directory = temporaryDirectory();
  await using sub = await Running.sub("-m", "-f", "text", directory.path);
  await using publisher = new DirectoryPublisher(directory.path);
  await publisher.publish("n", "first");
  assert.equal(await sub.stdout.next(), "n first");
  sub.signal("SIGSTOP");
  const count = 40_000;
  for (let i = 0; i < count; i++) await publisher.publish("n", `${i}`);
  sub.signal("SIGCONT");
  for (let i = 0; i < count; i++) assert.equal(await sub.stdout.next(), `n ${i}`);
  await publisher.publish("n", "last");
  assert.equal(await sub.stdout.next(), "n last");
  assert(sub.peakMemory < 200_000_000, `${sub.peakMemory} bytes`);
});

Deno.test("a subscriber with a cursor that is killed 50 times among 5,000 events misses none and repeats at most one a kill", async () => {
  using directory = temporaryDirectory();
  const bus = new DirectoryBus(directory.path);
  const count = 5000;
  const kills = 50;
  const publishing = (async () => {
    for (let i = 0; i < count; i++) {
      await bus.publish("n", `${i}`);
      if (i % 20 === 0) await new Promise((resolve) => setTimeout(resolve, 2));
    }
  })();
  const ids: string[] = [];
  const seen = new Set<string>();
  let repeated = 0;
  for (let run = 0; seen.size < count; run++) {
    await using sub = new Running([
      ...OLLIE,
      "sub",
      "-m",
      "-v",
      "-f",
      "json",
      "--cursor",
      `${directory.path}/cursor`,
      directory.path,
    ]);
    const most = run < kills ? Math.floor(Math.random() * 2 * count / kills) : Infinity;
    const got: string[] = [];
    // A repeated event does not bring the end nearer.
    for (let left = count - seen.size; got.length < most && left > 0;) {
      const line = await sub.stdout.next();
      if (line === undefined) break;
      const { id } = JSON.parse(line);
      got.push(id);
      if (!seen.has(id)) left--;
    }
    sub.signal("SIGKILL");
    got.push(...(await sub.stdout.rest()).map((line) => JSON.parse(line).id));
    const again = got.filter((id) => seen.has(id));
    // At most one event is repeated, and it is the one that was in flight when the last process was killed.
    assert(again.length <= 1, `${again.length} events again after kill ${run}`);
    if (again.length === 1) assert.deepEqual([got[0], ids.at(-1)], [again[0], again[0]]);
    assert.equal(new Set(got).size, got.length, "no run delivers an event twice");
    const verbose = (await sub.stderr.rest()).filter((line) => !line.startsWith("ollie sub:"));
    assert.deepEqual(verbose.slice(0, got.length), got, "the ids on standard error are those of the delivered events");
    repeated += again.length;
    ids.push(...got);
    for (const id of got) seen.add(id);
  }
  await publishing;
  assert.deepEqual([...seen].sort(), listFiles(`${directory.path}/events`).sort());
  assert(repeated <= kills, `${repeated} events again in ${kills} kills`);
  assert.equal(ids.length, count + repeated);
});
