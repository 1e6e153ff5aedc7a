/** Snapshots of a directory by `cp -al`, and hard links that another user plants. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { readPayloads } from "../../../backends/directory/bus_files.ts";
import { GROUP, Machine, USERS } from "../../../support/machine.ts";
import { shell } from "../../../support/ollie.ts";
import { takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Publishes a word, and prints the new events of a group and of a cursor. */
function formatUse(bus: string, word: string): string {
  return `ollie pub -d ${word} ${bus} && ollie work -g g --drain ${bus} -- cat &&
    ollie events --cursor ${bus}/cursor ${bus}`;
}

async function runScript(cwd: string, script: string): Promise<string> {
  const { code, stdout, stderr } = await shell(script, { cwd });
  assert.equal(code, 0, stderr);
  assert.doesNotMatch(stderr, /cannot/);
  return stdout;
}

Deno.test("the users of a bus keep their group and their cursor after cp -al", async () => {
  using machine = new Machine(0o2770);
  await machine.succeed("member", formatUse("$bus", "a"));
  await machine.succeed("root", "cp -al $bus $bus.snapshot");
  for (const user of ["owner", "member", "root"] as const) {
    assert.equal(await machine.succeed(user, formatUse("$bus", user)), `${user}${user}\n`);
  }
});

Deno.test("a second worker shares the group of one that ran during cp -al", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  await using jobs = bus.work("g");
  await bus.publish("n", "a");
  const job = await takeJob(jobs);
  await runScript(directory.path, "cp -al bus snapshot");
  await job.ack();
  assert.equal(await runScript(directory.path, "ollie pub -d b ./bus && ollie work -g g --drain ./bus -- cat"), "b");
  assert.equal((await bus.groups.list())[0].done, 2);
});

Deno.test("the use of a snapshot changes no file of its bus", async () => {
  using directory = temporaryDirectory();
  const run = (script: string) => runScript(directory.path, script);
  const hashFiles = () => run("find bus -type f -exec sha256sum {} + | sort");
  await run(`${formatUse("./bus", "a")} && cp -al bus snapshot`);
  const before = await hashFiles();
  assert.equal(await run("ollie pub -d b ./snapshot && ollie events ./snapshot"), "a\nb\n");
  await shell("ollie events --cursor snapshot/cursor ./snapshot", { cwd: directory.path });
  const drain = "ollie work -g g --drain ./snapshot -- cat";
  const { code, stderr } = await shell(drain, { cwd: directory.path });
  const [, remedy] = /hard link to that of another bus; .* run this in \S*snapshot: (.*)/.exec(stderr) ?? [];
  assert(code === 1 && remedy !== undefined, stderr);
  assert.equal(await run(`(cd snapshot && ${remedy}) && ${drain}`), "b");
  assert.equal(await hashFiles(), before);
  assert.equal(await run(`mv bus moved && ${formatUse("./moved", "c")}`), "cc\n");
});

Deno.test("a key that is used again in a snapshot suppresses no event of the bus", async () => {
  using directory = temporaryDirectory();
  const publish = async (name: string, payload: string, ageMs = 0) => {
    const clock = () => BigInt(Date.now() - ageMs) * 1_000_000n;
    await using bus = new DirectoryBus(`${directory.path}/${name}`, { clock });
    await bus.publish("n", payload, { key: "key" });
  };
  await publish("bus", "expired", 3_600_000);
  await runScript(directory.path, "cp -al bus snapshot");
  await assert.rejects(publish("snapshot", "other"), /is a hard link to that of another bus/);
  await publish("bus", "new");
  await runScript(directory.path, "cp -al bus second");
  await publish("bus", "retry");
  assert.deepEqual(readPayloads(`${directory.path}/bus`), ["expired", "new"]);
});

const VICTIMS = {
  "another user's file": { busMode: 0o700, gid: GROUP, mode: 0o600 },
  "a file that the group may only read": { busMode: 0o2770, gid: GROUP, mode: 0o640 },
  "another group's file": { busMode: 0o2770, gid: 0, mode: 0o660 },
};

for (const [name, { busMode, gid, mode }] of Object.entries(VICTIMS)) {
  Deno.test(`root does not follow a hard link to ${name}`, async () => {
    using directory = temporaryDirectory();
    const [bus, victim] = [`${directory.path}/bus`, `${directory.path}/victim`];
    Deno.mkdirSync(bus);
    Deno.chownSync(bus, USERS.owner.uid, GROUP);
    Deno.chmodSync(bus, busMode);
    await runScript(directory.path, formatUse(bus, "a"));
    Deno.writeTextFileSync(victim, "precious");
    Deno.chownSync(victim, 0, gid);
    Deno.chmodSync(victim, mode);
    await runScript(bus, `ln -f ${victim} work/groups.db-shm`);
    await runScript(bus, `ln -f ${victim} index/events.db-wal`);
    for (const command of [`ollie work -g g --drain ${bus} -- cat`, `ollie events ${bus}`]) {
      assert.match((await shell(command)).stderr, /is a link/);
    }
    assert.equal(Deno.readTextFileSync(victim), "precious");
  });
}
