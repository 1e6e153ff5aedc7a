/** `ollie move` under kills and power cuts, and between several users. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import { GROUP, Machine, USERS } from "../../support/machine.ts";
import { OLLIE, ollie, OLLIE_IN_SHELL, Running, succeed } from "../../support/ollie.ts";
import { CuttableDisk } from "../../support/power_cut.ts";
import { exists } from "../../support/temporary.ts";

/** The payloads are large, so that a copy takes several transactions. */
const EVENTS = 300;
const PADDING = " ".repeat(40_000);

const ROUNDS = 8;

/** Starts a script that publishes until it is killed, and prints each payload that was acknowledged. */
function startPublisher(bus: string, name: string, options: string): Running {
  const script =
    `for ((i = 0;; i++)); do n=${name}.$i; ${OLLIE_IN_SHELL} pub ${options} -d $n ${bus} race && echo $n; done`;
  return new Running(["setsid", "bash", "-c", script]);
}

for (
  const [store, scheme, fence] of [["a directory", "", "old/moved-to"], ["a SQLite bus", "sqlite:", "old-run/moved-to"]]
) {
  Deno.test(`a move of ${store} loses and repeats no event in power cuts, beside publishers`, async () => {
    using disk = new CuttableDisk();
    const [from, to] = [`${scheme}${disk.path}/old`, `sqlite:${disk.path}/new.db`];
    const acknowledged = Array.from({ length: EVENTS }, (_, i) => `${i}`);
    {
      await using bus = await openRawBus(from);
      await Promise.all(acknowledged.map((text) => bus.publish("old", text + PADDING)));
    }
    const readSize = (name: string) => exists(`${disk.path}/${name}`) ? Deno.statSync(`${disk.path}/${name}`).size : 0;
    // The cuts come at the claim, at the fence, during the copy, and after the end.
    const moments = [
      () => readSize("new.db") > 0,
      () => readSize(fence) > 0,
      () => readSize("new.db-wal") > 2_000_000,
      () => readSize("new.db") > 6_000_000,
    ];
    for (let round = 0; round < ROUNDS; round++) {
      {
        await using plain = startPublisher(from, `plain.${round}`, "");
        await using keyed = startPublisher(from, `keyed.${round}`, "--key $n");
        // The new bus must not be created by a publisher.
        await using early = startPublisher(readSize(fence) === 0 ? from : to, `early.${round}`, "");
        await using move = new Running([...OLLIE, "move", from, to]);
        let hasEnded = false;
        move.status.then(() => hasEnded = true);
        await until("the moment of the cut", () => hasEnded || moments[round >> 1]());
        await disk.cut(...[plain, keyed, early].map(({ pid }) => -pid), ...hasEnded ? [] : [move.pid]);
        for (const { stdout } of [plain, keyed, early]) acknowledged.push(...await stdout.rest());
      }
      await disk.restart();
    }
    await succeed("move", from, to);
    await disk.cut();
    await disk.restart();

    const stored = (await succeed("events", "-f", "{payload}", to)).split(/\s+/).filter((text) => text !== "");
    assert.equal(new Set(stored).size, stored.length);
    assert.deepEqual(acknowledged.filter((text) => !stored.includes(text)), []);
    assert.deepEqual(stored.slice(0, EVENTS), acknowledged.slice(0, EVENTS));
    assert.equal((await ollie(["pub", "-d", "x", from, "late"])).code, 1);
    assert.doesNotMatch((await ollie(["doctor", to])).stdout, /^problem(?! +watch)/m);
  });
}

for (const user of ["root", "member"] as const) {
  Deno.test(`the writers of a directory can use the database that ${user} has moved it to, and no one else`, async () => {
    using machine = new Machine(0o2775);
    const to = `sqlite:${machine.path}/shared/new.db`;
    await machine.succeed("owner", "ollie pub -d 1 $bus a; ollie work -g g --drain $bus -- true");
    await machine.succeed(user, `ollie move $bus ${to}`);
    const { uid, gid, mode } = Deno.statSync(to.slice("sqlite:".length));
    assert.deepEqual([uid, gid, (mode ?? 0) & 0o777], [USERS[user === "root" ? "owner" : user].uid, GROUP, 0o660]);
    for (const writer of ["owner", "member"] as const) await machine.succeed(writer, `ollie pub -d ${writer} ${to} a`);
    assert.match((await machine.run("reader", `ollie events ${to}`)).stderr, /permission denied/);
    assert.match((await machine.run("reader", "ollie events $bus")).stderr, /it has moved to/);
  });
}

Deno.test("a SQLite bus that a private directory has moved to stays private in a public one", async () => {
  using machine = new Machine(0o777);
  const to = `${machine.path}/public/new.db`;
  await machine.succeed("root", `mkdir -m 755 ../public; chown ${USERS.owner.uid} ../public`);
  await machine.succeed("owner", `mkdir -m 777 own; ollie pub -d secret own a; ollie move own sqlite:${to}`);
  assert.equal((Deno.statSync(to).mode ?? 0) & 0o777, 0o600);
});

Deno.test("a move refuses an empty database that another user has put in the place of the new one", async () => {
  using machine = new Machine(0o2770);
  const to = `sqlite:${machine.path}/shared/new.db`;
  await machine.succeed("member", `ollie pub -d x ${to} a; sqlite3 ${to.slice("sqlite:".length)} "DELETE FROM epochs"`);
  const { stderr } = await machine.run("owner", `ollie pub -d secret ./own a; ollie move ./own ${to}`);
  assert.match(stderr, /gives access to users who have none to the old bus/);
});

Deno.test("a user who may only read a bus cannot move it, and creates nothing", async () => {
  using machine = new Machine(0o755);
  await machine.succeed("owner", "mkdir -m 755 $bus/events; ollie pub -d 1 $bus a");
  assert.match((await machine.run("reader", "ollie move $bus sqlite:new.db")).stderr, /permission denied/);
  assert.equal(await machine.succeed("reader", "ollie events $bus"), "1\n");
});

Deno.test("root moves no file that a link of the owner leads to", async () => {
  using machine = new Machine(0o755);
  const to = `sqlite:${machine.path}/shared/new.db`;
  await machine.succeed("root", "echo secret > secret");
  await machine.succeed(
    "owner",
    `ollie pub -d 1 $bus a; ln -s ${machine.path}/root/secret $bus/events/2026-01-01T00:00:00Z_a`,
  );
  assert.equal((await machine.run("root", `ollie move --force $bus ${to}`)).code, 0);
  assert.equal((await machine.succeed("owner", `ollie events ${to}`)).trim(), "1");
});

Deno.test("root gives the owner of a bus no event that is private to another user", async () => {
  using machine = new Machine(0o2775);
  const to = `sqlite:${machine.path}/shared/new.db`;
  await machine.succeed("owner", "ollie pub -d 1 $bus a");
  await machine.succeed("member", "umask 077; echo secret > $bus/events/2026-01-01T00:00:00Z_a");
  const { stderr } = await machine.run("root", `ollie move --force $bus ${to}`);
  assert.match(stderr, /leaves out an event: cannot read the event .*: the owner of the bus may not read it/);
  assert.equal(await machine.succeed("owner", `ollie events ${to}`), "1\n");
});
