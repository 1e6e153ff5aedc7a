/** A move from a directory or a SQLite bus to SQLite keeps the answers of the bus, its positions and its jobs. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { DatabaseSync } from "node:sqlite";
import { DirectoryOrigin } from "../../../lib/backends/directory/move_origin.ts";
import { openRawBus, type RawBus, type RawSubscribeOptions } from "../../../lib/backends/mod.ts";
import { openDatabaseOrigin } from "../../../lib/backends/sqlite/move_origin.ts";
import { DatabaseTarget } from "../../../lib/backends/sqlite/move_target.ts";
import { awaitUnused } from "../../../lib/backends/store/move/exclusion.ts";
import { moveBus, type MoveOptions } from "../../../lib/backends/store/move/move.ts";
import { PRIVATE_FILE } from "../../../lib/platform/files/writer.ts";
import { toCopy } from "../../support/copies.ts";
import { erasePage, listPages } from "../../support/damage.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { steppedClock } from "../../support/turns.ts";
import { make, nameAt } from "../directory/bus_files.ts";

/** Moves a bus into a SQLite bus, as `ollie move` does. */
async function move(
  from: string,
  to: string,
  { isKilled, ...options }: Partial<MoveOptions> & { readonly isKilled?: boolean } = {},
): Promise<number | undefined> {
  const [fromPath, toPath] = [from, to].map((address) => address.replace(/^sqlite:/, ""));
  using origin = from === fromPath ? new DirectoryOrigin(from) : await openDatabaseOrigin(from, fromPath);
  // A killed process cannot remove its fence.
  if (isKilled) origin.unfence = () => {};
  await using target = new DatabaseTarget(toPath, PRIVATE_FILE);
  return await moveBus(origin, target, { force: false, onLoss() {}, onProgress() {}, ...options });
}

/** Runs a task with a bus, and closes that. */
async function use<Result>(address: string, task: (bus: RawBus) => Promise<Result>): Promise<Result> {
  await using bus = await openRawBus(address);
  return await task(bus);
}

/** Reads the stored events and the gaps, and the position after each event. */
async function read(bus: RawBus, filter: string, options: RawSubscribeOptions) {
  const [entries, positions]: [unknown[], string[]] = [[], []];
  const onGap = ({ until }: { until: unknown }) => void entries.push({ gap: until });
  await using events = bus.subscribe(filter, { ...options, until: "now", onGap });
  for await (const event of events) {
    const { id, time, topic, headers, via, payload } = event;
    entries.push({ id, time, topic, headers, via, payload: [...payload] });
    if (events.position !== undefined) positions.push(events.position);
  }
  return { entries, positions };
}

/** Takes and finishes the waiting jobs of a group, up to the one with the payload `end`, which it publishes. */
async function drain(bus: RawBus, group: string): Promise<string[]> {
  await bus.publish("job", "end");
  const texts = [];
  await using jobs = bus.work(group);
  for await (const job of jobs) {
    await job.ack();
    if (job.text() === "end") break;
    texts.push(job.text());
  }
  return texts;
}

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  const toAddresses = ({ path }: { path: string }) => [`${scheme}${path}/old`, `sqlite:${path}/new.db`];

  Deno.test(`a move fails at a damaged page among the schedules of ${store}, which stays in use`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    const due = "2200-01-01T00:00:00Z";
    await use(from, (bus) => Promise.all(Array.from({ length: 200 }, () => bus.publish("a", "soon", { due }))));
    const file = `${directory.path}/old${scheme ? "" : "/work/groups.db"}`;
    erasePage(file, listPages(file).filter(({ name }) => name === "schedules")[1].page);
    await assert.rejects(move(from, to, { force: true }), /rows can be read|malformed/);
    await assert.rejects(use(to, (bus) => bus.ping()), /a move into it has not ended/);
    await use(from, (bus) => bus.publish("a", "still usable"));
  });

  Deno.test(`each question and each position of ${store} has the same answer after a move`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    const starts: NonNullable<RawSubscribeOptions["from"]>[] = ["start", "latest", "retained", { last: 3 }];
    const ask = (bus: RawBus) =>
      Array.fromAsync(
        [">", "a", "b.*"].flatMap((filter) => starts.map((from) => ({ filter, from }))),
        async ({ filter, from }) => (await read(bus, filter, { from })).entries,
      );
    const before = await use(from, async (bus) => {
      const { time } = await bus.publish("a", "pruned");
      await bus.publish("b.1", "", { headers: { "content-type": "text/plain" } });
      const second = await bus.publish("a", "also pruned");
      await bus.publish("b.2", Uint8Array.of(0, 255), {
        time: "2020-01-01T00:00:00.000000000Z",
        via: ["0".repeat(32)],
      });
      await bus.publish("lamp", "on", { headers: { retain: "true" } });
      await bus.publish("lamp", "off", { headers: { retain: "true" }, ttlMs: 1 });
      await bus.publish("a", "x".repeat(2000));
      await bus.publish("a/%", "last");
      for (const from of ["start", "latest", { since: second.time }] as const) {
        const { positions } = await read(bus, ">", { from, resumable: true });
        starts.push(...positions.map((after) => ({ after })));
      }
      starts.push({ since: time }, { after: second.id });
      await bus.prune?.({ filter: "a", keep: 1 });
      return {
        answers: await ask(bus),
        identity: await bus.identity(),
        summary: await bus.summary?.(),
        totals: await bus.totals?.(),
      };
    });
    assert(JSON.stringify(before.answers).includes('"gap"') && starts.length > 15);
    assert.equal(await move(from, to), 6);
    await use(to, async (bus) => {
      assert.deepEqual(
        {
          answers: await ask(bus),
          identity: await bus.identity(),
          summary: await bus.summary?.(),
          totals: await bus.totals?.(),
        },
        before,
      );
      const last = (await read(bus, ">", { from: "start", resumable: true })).positions.at(-1) ?? "";
      const { id } = await bus.publish("a", "new");
      assert.partialDeepStrictEqual((await read(bus, ">", { from: { after: last } })).entries, [{ id }]);
    });
  });

  Deno.test(`the groups of ${store} run only their unfinished jobs after a move`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    const describe = async (
      { groups }: RawBus,
    ) => [await groups?.list(), await groups?.jobs("all", ["dead", "retrying"])];
    const before = await use(from, async (bus) => {
      for (const text of ["done", "done", "dead", "retrying"]) await bus.publish("job", text);
      {
        await using jobs = bus.work("all", "job", { order: "none", history: 1, backoffMs: [3_600_000, 3_600_000] });
        await using late = bus.work("late", "job", { from: "now" });
        await late.ready;
        for (const answer of ["ack", "ack", "fail", "retry"] as const) await (await jobs.next()).value?.[answer]();
      }
      await bus.publish("job", "waiting");
      await bus.publish("job", "urgent", { priority: 5 });
      await bus.groups?.pause("all");
      return await describe(bus);
    });
    await move(from, to);
    await use(to, async (bus) => {
      assert.deepEqual(await describe(bus), before);
      assert.deepEqual((await drain(bus, "late")).sort(), ["urgent", "waiting"]);
      await bus.groups?.resume("all");
      assert.deepEqual(await drain(bus, "all"), ["urgent", "waiting"]);
    });
  });

  Deno.test(`the keys, producers and schedules of ${store} go on after a move`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    const producer = (id: string, sequence: number) => ({ producer: { id, sequence, oldest: 0 } });
    const due = "2999-01-01T00:00:00.000000000Z";
    const copy = toCopy({ time: "2020-01-01T00:00:00.000000000Z", via: ["0".repeat(32)] });
    const publish = async (bus: RawBus) => [
      (await bus.publish("a", "keyed", { key: "k" })).id,
      // A SQLite bus saves its producers with a schedule, and then has the next event only in its log.
      (await bus.publish("a", "", { due, ...producer("idle", 0) })).id,
      (await bus.publish("a", "", { due, ...producer("client", 0) })).id,
      (await bus.publish("a", "retried", producer("client", 1))).id,
      (await bus.publish("a", "copied", copy)).id,
      (await bus.publish("a", "later", { key: "reminder", due })).id,
      (await bus.publish("a", "nightly", { cron: "0 3 * * *", timeZone: "Europe/Berlin" })).id,
      await bus.later?.list(),
    ];
    const before = await use(from, publish);
    await move(from, to);
    // Prune makes the bus look for expired producers.
    await use(to, async (bus) => {
      await bus.publish("b", "", producer("other", 0));
      await bus.prune({ filter: "b", keep: 0 });
    });
    assert.deepEqual(await use(to, publish), before);
    assert.equal((await use(to, (bus) => read(bus, "a", { from: "start" }))).entries.length, 3);
  });

  Deno.test(`a schedule that publish would refuse fires in ${store}, and after a move`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    const updateSchedules = (address: string, values: string) => {
      const path = address.startsWith("sqlite:") ? address.slice("sqlite:".length) : `${address}/work/groups.db`;
      using database = new DatabaseSync(path);
      database.exec(`UPDATE schedules SET ${values}`);
    };
    const fire = (address: string) => {
      updateSchedules(address, "due = '2020' || substr(due, 5)");
      return use(address, async (bus) => {
        await using events = bus.subscribe("report", { from: "start" });
        const { value } = await events.next();
        await bus.prune({ keep: 0 });
        const [{ time, timeZone }] = await bus.later?.list() ?? [];
        return [value?.topic, time > new Date().toISOString(), time.slice("2020-01-".length), timeZone];
      });
    };
    await use(from, (bus) => bus.publish("report", "", { cron: "@yearly", timeZone: "UTC" }));
    updateSchedules(from, "cron = '15 10 12 1 ? *', zone = 'BST'");
    // The first field counts seconds, and the zone is that of Bangladesh.
    const fired = ["report", true, "01T06:10:15.000000000Z", "BST"];
    assert.deepEqual(await fire(from), fired);
    await move(from, to);
    assert.deepEqual(await fire(to), fired);
  });

  Deno.test(`neither ${store} nor its new bus takes an event until an interrupted move is finished`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    const publish = (address: string) => use(address, (bus) => bus.publish("a", "x"));
    await publish(from);
    const onProgress: MoveOptions["onProgress"] = (phase) => assert.notEqual(phase, "copying");
    await assert.rejects(move(from, to, { onProgress, isKilled: true }), assert.AssertionError);
    const moved = { code: "conflict", message: /: it has moved to sqlite:\/.+\/new\.db; use that address$/ };
    await assert.rejects(publish(from), moved);
    await assert.rejects(use(from, (bus) => read(bus, ">", { from: "start" })), moved);
    await assert.rejects(use(from, async (bus) => await bus.prune?.({ keep: 0 })), moved);
    await assert.rejects(use(from, async (bus) => await bus.later?.list()), moved);
    await assert.rejects(publish(to), { code: "unavailable", message: /a move into it has not ended/ });
    await assert.rejects(move(from, `${to}2`), /it has moved to .+new\.db; name that/);
    await assert.rejects(move(to, `${to}2`), /a move into it has not ended/);

    assert.equal(await move(from, to), 1);
    await publish(to);
    assert.equal(await move(from, to), undefined);
    assert.equal((await use(to, (bus) => read(bus, ">", { from: "start" }))).entries.length, 2);
  });

  Deno.test(`${store} is in use again when the rerun of a killed move fails its check`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    await use(from, (bus) => bus.publish("a", "1"));
    const failIn = (failing: string): MoveOptions["onProgress"] => (phase) => assert.notEqual(phase, failing);
    await assert.rejects(move(from, to, { onProgress: failIn("copying"), isKilled: true }), assert.AssertionError);
    await assert.rejects(move(from, to, { onProgress: failIn("checking") }), assert.AssertionError);
    await use(from, (bus) => bus.publish("a", "2"));
    assert.equal(await move(from, to), 2);
  });

  Deno.test(`${store} stays in use when a process opens it after the check of a move`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    await use(from, (bus) => bus.publish("a", "1", { key: "k" }));
    {
      using stack = new DisposableStack();
      const { claim } = DatabaseTarget.prototype;
      stack.use(replaceMethod(DatabaseTarget.prototype, "claim", async function (this: DatabaseTarget, identity) {
        await claim.call(this, identity);
        stack.use(new DatabaseSync(`${directory.path}/old${scheme ? "" : "/work/groups.db"}`)).exec(
          "SELECT * FROM keys",
        );
        stack.use(steppedClock(200));
      }));
      await assert.rejects(move(from, to), /cannot use .* for a move/);
    }
    await use(from, (bus) => bus.publish("a", "2", { key: "other" }));
    await assert.rejects(use(to, (bus) => bus.publish("a", "x")), /a move into it has not ended/);
    assert.equal(await move(from, to), 2);
  });

  Deno.test(`${store} refuses use when the last step of a move may have succeeded`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    await use(from, (bus) => bus.publish("a", "1"));
    const { copy } = DatabaseTarget.prototype;
    using _copy = replaceMethod(DatabaseTarget.prototype, "copy", async function (this: DatabaseTarget, source) {
      const finish = await copy.call(this, source);
      return () => finish().then(() => Promise.reject(new Error("no answer")));
    });
    await assert.rejects(move(from, to), /no answer/);
    await assert.rejects(use(from, (bus) => bus.publish("a", "2")), /it has moved to/);
  });

  Deno.test(`${store} works again without its fence, but does not replace the bus that it has moved to`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    await use(from, (bus) => bus.publish("a", "1"));
    await move(from, to);
    for (const name of scheme ? ["old-run/moved-to"] : ["old/moved-to", "old/tmp"]) {
      Deno.removeSync(`${directory.path}/${name}`);
    }
    await use(from, (bus) => bus.publish("a", "2"));
    await assert.rejects(move(from, to), /has an earlier state of the same bus/);
    assert.equal(await move(from, `${to}2`), 2);
  });

  Deno.test(`a move from ${store} refuses a database that has been used`, async () => {
    using directory = temporaryDirectory();
    const [from, to] = toAddresses(directory);
    await use(from, (bus) => bus.publish("a", "1"));
    await use(to, (bus) => bus.publish("a", "later", { due: "2999-01-01T00:00:00.000000000Z" }));
    await assert.rejects(move(from, to), /the target is another bus/);
    await use(from, (bus) => bus.publish("a", "2"));
  });
}

Deno.test("the old bus stays usable when a move cannot claim the new one", async () => {
  using directory = temporaryDirectory();
  const from = `${directory.path}/old`;
  await use(from, (bus) => bus.publish("a", "1"));
  using _claim = replaceMethod(DatabaseTarget.prototype, "claim", () => Promise.reject(new Error("it is in use")));
  await assert.rejects(move(from, `sqlite:${directory.path}/new.db`), /it is in use/);
  await use(from, (bus) => bus.publish("a", "2"));
});

Deno.test("a move refuses a directory that another move has open", async () => {
  using directory = temporaryDirectory();
  const from = `${directory.path}/old`;
  await use(from, (bus) => bus.publish("a", "1"));
  using _otherMove = new DirectoryOrigin(from);
  await assert.rejects(move(from, `sqlite:${directory.path}/new.db`), /cannot use .* for a move/);
});

Deno.test("a move refuses a bus while any one of its databases is open", async () => {
  using _impatience = steppedClock(200);
  const files = { name: "old", paths: ["unused", "used"], isUnused: (path: string) => path === "unused" };
  await assert.rejects(awaitUnused(files), /cannot use old for a move/);
});

Deno.test("a move keeps the files that another program has put into tmp/", async () => {
  using directory = temporaryDirectory();
  const from = `${directory.path}/old`;
  await use(from, (bus) => bus.publish("a", "1"));
  Deno.writeTextFileSync(`${from}/tmp/notes`, "mine");
  await move(from, `sqlite:${directory.path}/new.db`);
  assert.deepEqual(globSync(`${from}/tmp-*/notes`).map((path) => Deno.readTextFileSync(path)), ["mine"]);
});

Deno.test("the groups of a directory whose index is gone run no job again after a move", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/old`, `sqlite:${directory.path}/new.db`];
  let oldId = "";
  await use(from, async (bus) => {
    oldId = (await bus.publish("job", "old")).id;
    {
      await using late = bus.work("late", "job", { from: "now" });
      await using all = bus.work("all", "job", { history: 0 });
      await Promise.all([late.ready, all.ready]);
    }
    await drain(bus, "all");
    // Its date puts it before the start of the late group, although it has arrived afterwards.
    await bus.publish("job", "copied", { time: "2020-01-01T00:00:00.000000000Z" });
    Deno.utimeSync(`${from}/events/2020-01-01T00:00:00,000000000+00:00_job`, new Date(), new Date(Date.now() + 1000));
  });
  Deno.removeSync(`${from}/index`, { recursive: true });
  await move(from, to);
  await use(to, async (bus) => {
    assert.deepEqual(await drain(bus, "late"), ["copied"]);
    assert.deepEqual(await drain(bus, "all"), ["copied"]);
    assert.equal((await bus.groups?.job("all", oldId))?.state, "done");
  });
});

Deno.test("a move lists the unreadable files before it writes, and with force leaves a gap for each event", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/old`, `sqlite:${directory.path}/new.db`];
  const names = [0, 1, 2].map((at) => nameAt(at));
  make(from, [names[0], names[2], "notes.txt"], "x");
  Deno.symlinkSync("/dev/null", `${from}/events/${names[1]}`);
  const losses: string[] = [];
  const onLoss = (loss: string) => void losses.push(loss);
  await assert.rejects(move(from, to, { onLoss }), /add --force/);
  assert.deepEqual(losses.map((loss) => [loss.includes("notes.txt"), loss.includes(names[1])]), [[true, false], [
    false,
    true,
  ]]);
  assert.deepEqual([...Deno.readDirSync(directory.path)].map(({ name }) => name), ["old"]);

  assert.equal(await move(from, to, { onLoss, force: true }), 2);
  assert.equal(losses.length, 4);
  const { entries } = await use(to, (bus) => read(bus, ">", { from: { after: names[0] } }));
  assert.partialDeepStrictEqual(entries, [{ gap: { id: names[1] } }, { id: names[2] }]);
});

Deno.test("a move stops for an unreadable file that arrives after its check", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/old`, `sqlite:${directory.path}/new.db`];
  make(from, [nameAt(0)]);
  const onProgress = () => Deno.symlinkSync("/dev/null", `${from}/events/${nameAt(1)}`);
  await assert.rejects(move(from, to, { onProgress }), /add --force/);
  assert(Deno.statSync(`${from}/tmp`).isDirectory, "a script can publish");
  await use(from, (bus) => bus.publish("a", "2"));
  assert.equal(await move(from, to, { force: true }), 2);
});

Deno.test("a move publishes the event that the ledger of a killed publisher has accepted", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/old`, `sqlite:${directory.path}/new.db`];
  const publish = (bus: RawBus) => bus.publish("a", "x", { key: "k" });
  await use(from, async (bus) => {
    await bus.publish("first", "", { key: "k" });
    using _rename = replaceMethod(Deno, "renameSync", () => assert.fail("killed"));
    await assert.rejects(publish(bus), { code: "unknown-outcome" });
  });
  assert.equal(await move(from, to), 2);
  assert((await use(to, publish)).duplicate);
});

Deno.test("a SQLite bus lists a moved event under the name of its file", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/old`, `sqlite:${directory.path}/new.db`];
  const name = "2026-05-08T12:34:56.5Z_a_b";
  make(from, [name], "x");
  Deno.utimeSync(`${from}/events/${name}`, new Date(), new Date());
  await move(from, to);
  await use(to, async (bus) => {
    const { catalog } = bus;
    assert.equal((await bus.prune({ olderThanMs: 86_400_000 })).events, 0, "it ages from its arrival");
    const entry = { id: name, name, time: "2026-05-08T12:34:56.500000000Z", topic: "a_b", bytes: 1 };
    assert.deepEqual(await Array.fromAsync(catalog?.listEvents("2026-05-08") ?? []), [[entry]]);
    assert.deepEqual(await catalog?.find(name), entry);
    assert.equal((await catalog?.read(entry))?.text(), "x");
  });
});

Deno.test("a move reports the events that a SQLite bus counts, but whose rows are gone", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`sqlite:${directory.path}/old.db`, `sqlite:${directory.path}/new.db`];
  await use(from, (bus) => Promise.all(Array.from({ length: 5000 }, () => bus.publish("a", ""))));
  {
    using sql = new DatabaseSync(`${directory.path}/old.db`);
    sql.exec("DELETE FROM log WHERE seq IN (SELECT seq FROM log LIMIT 2 OFFSET 1)");
  }
  const losses: string[] = [];
  await assert.rejects(move(from, to, { onLoss: (loss) => losses.push(loss) }), /add --force/);
  assert.deepEqual(losses, ["2 of 5000 events: the bus counts them, but has lost their rows"]);
  assert.equal(await move(from, to, { force: true }), 4998);
});
