/** A SQLite bus under power cuts and kills, on a full disk, on a network file system, and among several users. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { publishMany, readTexts, temporaryDatabase } from "../../../backends/sqlite/database.ts";
import { until } from "../../../support/deadline.ts";
import { Machine, USERS } from "../../../support/machine.ts";
import { OLLIE, ollie, OLLIE_IN_SHELL, Running, shell, startListening, succeed } from "../../../support/ollie.ts";
import { CuttableDisk } from "../../../support/power_cut.ts";
import { pruneDatabase } from "../../../support/prune.ts";
import { REJECT_ON_LOSS, take, takeJob } from "../../../support/reading.ts";
import { fillRest, smallDisk } from "../../../support/small_disk.ts";

const ROUNDS = 8;

/** The names of the events that all rounds have seen. */
class Ledger {
  readonly acknowledged = new Set<string>();
  /** Those that the hub has got in the last round. Their sender repeats them. */
  readonly sent: string[] = [];
  /** The ids of the events that the subscriber and the worker have got. */
  readonly received: string[] = [];
  readonly ran: string[] = [];
}

const SUB = ["-f", "{id}", "--cursor"];
const WORK = ["-g", "g", "-e", "job", "--retries", "100", "--backoff", "1ms"];
const COMMAND = ["--", "sh", "-c", "echo $OLLIE_ID"];

/**
 * Loads a bus from several processes, and kills them. If a disk is given, its power is cut or its syncs fail first.
 *
 * @param round makes the names of the events unique
 */
async function failUnderLoad(
  path: string,
  round: number,
  ledger: Ledger,
  disk?: CuttableDisk,
  fault: "power cut" | "failed sync" = "power cut",
): Promise<void> {
  const bus = `sqlite:${path}`;
  const { running, address } = await startListening("hub", ["-l", "0", bus]);
  await using hub = running;
  await using subscriber = await Running.sub("-m", ...SUB, `${path}.cursor`, bus);
  await using worker = new Running([...OLLIE, "work", ...WORK, bus, ...COMMAND]);
  await using script = new Running([
    "setsid",
    "sh",
    "-ec",
    `for n in $(seq -f ${round}.%g 9999); do
    ${OLLIE_IN_SHELL} pub --in 200ms --header name=$n -d $n ${bus} job; echo $n; done`,
  ]);
  const send = async (name: string) => {
    ledger.sent.push(name);
    const headers = { "x-github-delivery": name };
    // The long payloads cause checkpoints.
    const response = await fetch(`${address}/pub/hook`, { method: "POST", headers, body: name.padEnd(20_000) });
    assert(response.ok, await response.text());
    ledger.acknowledged.add(name);
  };
  const last = ledger.sent.splice(0).slice(-16);
  const stored = (await succeed("events", "-f", "{headers.x-github-delivery}", bus)).split("\n");
  assert.deepEqual(last.filter((name) => ledger.acknowledged.has(name) && !stored.includes(name)), []);
  for (const name of last) await send(name);
  ledger.ran.push(await worker.stdout.next() ?? "");
  const sending = Promise.allSettled(Array.from({ length: 4 }, async (_, sender) => {
    for (let n = 0; n < 200 || fault === "failed sync"; n++) await send(`${round}-${sender}-${n}`);
  }));
  if (fault === "failed sync") {
    using _failure = disk?.failSyncs();
    for (const { stderr, status } of [hub, subscriber, worker]) {
      assert.match((await stderr.rest()).join("\n"), /the disk has failed to sync/);
      assert.equal((await status).code, 1);
    }
  } else {
    const count = 50 + Math.random() * 300;
    await until("the load", () => ledger.sent.length > count);
    await disk?.cut(hub.pid, subscriber.pid, worker.pid, -script.pid);
  }
  for (const running of [hub, subscriber, worker]) running.signal("SIGKILL");
  await shell(`kill -9 -- -${script.pid}`);
  await sending;
  for (const name of await script.stdout.rest()) ledger.acknowledged.add(name);
  ledger.received.push(...await subscriber.stdout.rest());
  ledger.ran.push(...await worker.stdout.rest());
}

async function checkLedger(path: string, ledger: Ledger): Promise<void> {
  await using bus = new SqliteBus(path);
  await until("the delayed events", async () => {
    await bus.later.publishDue?.();
    return (await bus.later.list()).length === 0;
  });
  const events = await take(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start", until: "now" }), Infinity);
  const names = events.map((event) => event.text().trim());
  assert.deepEqual(events.map(({ headers }) => headers?.name ?? headers?.["x-github-delivery"]), names);
  assert.equal(new Set(names).size, names.length);
  assert.deepEqual([...ledger.acknowledged.difference(new Set(names))], []);

  const run = async (...args: string[]) => (await ollie(args)).stdout.split("\n").slice(0, -1);
  const received = new Set([...ledger.received, ...await run("events", ...SUB, `${path}.cursor`, `sqlite:${path}`)]);
  assert.deepEqual(received, new Set(events.map(({ id }) => id)));
  const ran = new Set([...ledger.ran, ...await run("work", "--drain", ...WORK, `sqlite:${path}`, ...COMMAND)]);
  assert.deepEqual(ran, new Set(events.filter(({ topic }) => topic === "job").map(({ id }) => id)));
  await succeed("doctor", `sqlite:${path}`);
}

Deno.test(`no acknowledged or delivered event is lost or repeated in ${ROUNDS} power cuts with failed syncs`, async () => {
  using disk = new CuttableDisk({ thin: true });
  const [path, ledger] = [`${disk.path}/bus.db`, new Ledger()];
  for (let round = 0; round < ROUNDS; round++) {
    // No new mount comes between the failure and the recovery.
    if (round % 2 === 1) await failUnderLoad(path, ROUNDS + round, ledger, disk, "failed sync");
    await failUnderLoad(path, round, ledger, disk);
    await disk.restart();
  }
  await checkLedger(path, ledger);
});

Deno.test("no acknowledged event is lost, stripped or repeated when all processes are killed", async () => {
  using database = temporaryDatabase();
  const ledger = new Ledger();
  for (let round = 0; round < ROUNDS / 2; round++) await failUnderLoad(database.path, round, ledger);
  await checkLedger(database.path, ledger);
});

Deno.test("publishers that create a SQLite bus at once lose nothing, and each keeps its order", async () => {
  using database = temporaryDatabase();
  const lines = Array.from({ length: 3000 }, (_, n) => `${n}\n`).join("");
  const ends = await Promise.all(
    [..."abcdef"].map((topic) => ollie(["pub", "-l", database.address, topic], { stdin: lines })),
  );
  assert.equal(ends.map(({ stderr }) => stderr).join(""), "");
  for (const topic of "abcdef") assert.equal(await succeed("events", "-e", topic, database.address), lines);
});

for (const bytes of [100, 100_000]) {
  Deno.test(`a full disk refuses events of ${bytes} bytes, but jobs end and prune makes room`, async () => {
    using disk = smallDisk("size=8m");
    const path = `${disk.path}/bus.db`;
    await using bus = new SqliteBus(path);
    await bus.work("g", "job").return();
    await bus.publish("job", "");
    let stored = 1;
    const publish = (n: number) => bus.publish(`t${n}`, "x".repeat(bytes)).then(() => stored++);
    await assert.rejects(async () => {
      for (;;) await Promise.all(Array.from({ length: Math.ceil(30_000 / bytes) }, (_, n) => publish(n)));
    }, /make room with ollie prune/);
    await bus.close();
    fillRest(disk.path);

    assert.equal((await readTexts(bus)).length, stored);
    await (await takeJob(bus.work("g"))).ack();
    assert.equal((await pruneDatabase(path, { keep: 1 })).events, stored - 1);
    await publish(0);
    assert(Deno.statSync(path).size < 1e6);
  });
}

Deno.test("a SQLite bus on a network file system is refused, and stays as it is", async () => {
  using database = temporaryDatabase();
  await succeed("pub", "-d", "1", database.address, "a");
  const before = Deno.readFileSync(database.path);
  // FUSE counts as one, since sshfs and rclone use it.
  const { stderr } = await shell(
    `mkdir mount; bindfs . mount; ollie pub -d 2 sqlite:mount/bus.db a; ollie hub -l 0 sqlite:mount/new.db; umount -l mount`,
    { cwd: database.directory },
  );
  assert.equal(stderr.match(/on a network file system.*run ollie hub/g)?.length, 2, stderr);
  assert.deepEqual(Deno.readFileSync(database.path), before);
});

Deno.test("root, the owner and a member of the group share a SQLite bus, whoever creates it", async () => {
  using machine = new Machine(0o775);
  const users = ["root", "owner", "member"] as const;
  for (const creator of users) {
    const bus = `sqlite:$bus/${creator}.db`;
    await machine.succeed(creator, `ollie pub -d first ${bus} other`);
    for (const user of users) {
      const script =
        `ollie pub -d $user ${bus} a; ollie work -g g -e a --drain ${bus} -- cat; ollie prune --keep 1 ${bus} >&2`;
      assert.equal(await machine.succeed(user, script), user);
    }
    assert.match((await machine.run("reader", `ollie events ${bus}`)).stderr, /permission denied/);
  }
});

Deno.test("a user who may only read follows a SQLite bus, and cannot publish", async () => {
  using machine = new Machine(0o755);
  const bus = "sqlite:$bus/bus.db";
  await machine.succeed("owner", `ollie pub -d 1 ${bus} a; chmod o+rX $bus/bus.db*`);
  await using subscriber = machine.start("reader", `sub -m -f text --cursor seen ${bus}`);
  assert.equal(await subscriber.stdout.next(), "a 1");
  for (const n of "23") {
    await machine.succeed("owner", `ollie pub -d ${n} ${bus} a`);
    assert.equal(await subscriber.stdout.next(), `a ${n}`);
  }
  assert.match((await machine.run("reader", `ollie pub -d 4 ${bus} a`)).stderr, /permission denied/);
});

Deno.test("root, the owner and a member of the group each recover a shared database for the others", async () => {
  using machine = new Machine(0o2770);
  const bus = "sqlite:$bus/bus.db";
  for (const user of ["owner", "root", "member", "owner"] as const) {
    await machine.succeed(user, `ollie pub -d $user ${bus} a; echo >$bus/bus.db-run/failed`);
  }
  assert.equal(await machine.succeed("member", `ollie events ${bus} | xargs`), "owner root member owner\n");
});

Deno.test("a failed sync ends a subscriber that may only read, and the recovery keeps its group", async () => {
  using machine = new Machine(0o755);
  const bus = "sqlite:$bus/bus.db";
  await machine.succeed("owner", `ollie pub -d 1 ${bus} a`);
  await machine.succeed("root", `chgrp -R ${USERS.reader.uid} $bus/bus.db*; chmod -R g+rX $bus/bus.db*`);
  await using subscriber = machine.start("reader", `sub -m -f text ${bus}`);
  assert.equal(await subscriber.stdout.next(), "a 1");
  await machine.succeed("owner", "echo >$bus/bus.db-run/failed");
  assert.match((await subscriber.stderr.rest()).join(), /the disk has failed to sync/);
  assert.match((await machine.run("owner", `ollie pub -d 2 ${bus} a`)).stderr, /must keep the Unix group.* as root/);
  await machine.run("root", `ollie doctor ${bus}`);
  await machine.succeed("owner", `ollie pub -d 3 ${bus} a`);
  assert.equal(await machine.succeed("reader", `ollie events ${bus}`), "1\n3\n");
});

Deno.test("a log that another user has planted in a public directory is refused", async () => {
  using machine = new Machine(0o1777);
  await machine.succeed("reader", "install -m 666 /dev/null $bus/bus.db-wal");
  assert.match(
    (await machine.run("member", "ollie pub -d secret sqlite:$bus/bus.db a")).stderr,
    /may not write the database/,
  );
});

Deno.test("another user leaves no file beside a database in a public directory", async () => {
  using machine = new Machine(0o1777);
  await machine.succeed("owner", "ollie pub -d 1 sqlite:$bus/bus.db a; chmod -R a+rwX $bus/bus.db*");
  assert.equal(
    await machine.succeed("reader", "SUDO_UID=61001 ollie events sqlite:$bus/bus.db; stat -c %h $bus/bus.db"),
    "1\n1\n",
  );
});

Deno.test("publishers go on when the log has taken the room that its checkpoint needs", async () => {
  using disk = smallDisk("size=8m");
  const path = `${disk.path}/bus.db`;
  await using bus = new SqliteBus(path);
  for (let n = 0; n < 50; n++) await publishMany(bus, 1, 10_000);
  // One connection releases this room for a checkpoint, and another one writes first.
  Deno.truncateSync(`${path}-run/reserve`, 1024 * 1024);
  fillRest(disk.path);
  await bus.publish("a", "");
});

Deno.test("prune makes room on a full disk while a publisher retries", async () => {
  using disk = smallDisk("size=8m");
  const path = `${disk.path}/bus.db`;
  await using bus = new SqliteBus(path);
  await publishMany(bus, 200, 10_000);
  await bus.close();
  fillRest(disk.path);
  let isPruning = true;
  const publish = async () => {
    while (isPruning) await bus.publish("a", "").catch(() => {});
  };
  const [{ events }] = await Promise.all([
    pruneDatabase(path, { keep: 1 }).finally(() => isPruning = false),
    publish(),
  ]);
  assert.equal(events, 199);
});

Deno.test("an erasure on a full disk fails unless it has erased, and succeeds once there is room", async () => {
  using disk = smallDisk("size=20m");
  const address = `sqlite:${disk.path}/bus.db`;
  const lines = Array.from({ length: 700 }, (_, i) => {
    return JSON.stringify({ topic: `u:${i % 3}`, payload: `hunter${i % 3}`.repeat(500 + i * 37 % 3000) });
  });
  assert.equal((await ollie(["pub", "--json", address], { stdin: lines.join("\n") })).code, 0);
  const erase = (user: number) => ollie(["prune", "-e", `u:${user}`, "--keep", "0", address]);
  const findSecret = async (user: number) => (await shell(`grep -rl hunter${user} .`, { cwd: disk.path })).stdout;
  let refusals = 0;
  for (const user of [0, 1]) {
    fillRest(disk.path);
    const { code, stderr } = await erase(user);
    if (code === 0) assert.equal(await findSecret(user), "");
    else if (
      /cannot erase all payloads: the disk was too full to overwrite the removed payloads; make room/.test(stderr)
    ) refusals++;
    else assert.fail(stderr);
  }
  assert(refusals > 0);
  await shell("rm rest.*", { cwd: disk.path });
  for (const user of [0, 1]) assert.deepEqual([(await erase(user)).code, await findSecret(user)], [0, ""]);
});

Deno.test("a backup to a full disk fails, and leaves the earlier one as it was", async () => {
  using disk = smallDisk("size=1m");
  using database = temporaryDatabase();
  await using bus = new SqliteBus(database.path);
  const copy = `${disk.path}/copy.db`;
  await bus.backup(copy);
  const earlier = Deno.readFileSync(copy);
  await publishMany(bus, 20, 100_000);
  await assert.rejects(bus.backup(copy), /cannot back up .*disk is full/);
  assert.deepEqual(Deno.readFileSync(copy), earlier);
  assert.deepEqual(Array.from(Deno.readDirSync(disk.path), ({ name }) => name), ["copy.db"]);
});
