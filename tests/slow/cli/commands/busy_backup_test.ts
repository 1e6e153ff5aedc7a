/** Restores backups that were taken, and killed, among publishers, workers and prunes. */
import assert from "node:assert/strict";
import { openRawBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { sleep } from "../../../../lib/platform/async/timers.ts";
import { OLLIE, ollie, Running, shell } from "../../../support/ollie.ts";
import { randomNumbers } from "../../../support/random.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const publish = (bus: RawBus, topic: string, n: number) =>
  bus.publish(topic, `${n}`, { headers: { n: `${n}` }, key: `${n}` });

/** Checks a restored bus, which must have the first `saved` events of `kept`. */
async function checkRestored(address: string, saved: number, published: number): Promise<void> {
  const doctor = await ollie(["doctor", address]);
  assert.doesNotMatch(doctor.stdout, /^problem/m);
  await using bus = await openRawBus(address, { sync: false });
  const read = (filter: string) => Array.fromAsync(bus.subscribe(filter, { from: "start", until: "now" }));
  for (const event of await read(">")) assert.equal(event.headers?.n, event.text());
  const numbers = new Set((await read("kept")).map((event) => Number(event.text())));
  let count = 0;
  while (numbers.has(count)) count++;
  assert(count >= saved, `${count} of ${saved} events`);
  // A publisher that repeats everything finds no key without its event.
  await Promise.all(Array.from({ length: published }, (_, n) => publish(bus, "kept", n)));
  const events = await read("kept");
  assert.equal(new Set(events.map((event) => event.text())).size, published);
  // Each event is a job that is done or still to do, and none counts twice.
  const work = await ollie([
    "work",
    "-g",
    "g",
    "--batch",
    "1000",
    "--backoff",
    "0s..0s",
    "--drain",
    address,
    "--",
    "true",
  ]);
  assert.equal(work.code, 0, work.stderr);
  assert.equal((await bus.groups?.list())?.[0].done, events.length);
}

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`each backup of ${store} restores whole, also after the next one was killed`, async () => {
    using directory = temporaryDirectory();
    const cwd = directory.path;
    const address = `${scheme}${cwd}/bus`;
    const pick = randomNumbers(152);
    await using bus = await openRawBus(address);
    await using jobs = bus.work("g", "kept", { history: 1_000_000 });
    await jobs.ready;
    const working = (async () => {
      for await (const job of jobs) await job.ack();
    })();
    let [published, isBusy] = [0, true];
    const publishing = (async () => {
      for (; isBusy; published++) {
        await Promise.all([publish(bus, "kept", published), publish(bus, "pruned", published)]);
        if (published % 20 === 0) await bus.prune({ filter: "pruned", keep: 5 });
      }
    })();
    const restores: { path: string; saved: number }[] = [];
    let [saved, durationMs] = [0, 0];
    for (let run = 0; run < 10; run++) {
      const [before, startedAt] = [published, performance.now()];
      await using backup = new Running([...OLLIE, "backup", address, `${cwd}/copy`]);
      const isKilled = run % 3 !== 0;
      if (isKilled) await sleep(durationMs * (50 + pick(50)) / 100).then(() => backup.signal("SIGKILL"));
      const { code } = await backup.status;
      if (code === 0) [saved, durationMs] = [before, performance.now() - startedAt];
      else assert(isKilled, await backup.stderr.next() ?? "");
      assert.equal((await shell(`cp -a copy restored-${run}`, { cwd })).code, 0);
      restores.push({ path: `${cwd}/restored-${run}`, saved });
    }
    isBusy = false;
    await publishing;
    await jobs.return();
    await working;
    assert(saved > 0);
    for (const { path, saved } of restores) await checkRestored(scheme + path, saved, published);
  });
}
