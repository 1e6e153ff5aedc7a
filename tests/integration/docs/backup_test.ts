/** Buses that the system cleans away, and the script docs/operations/backup-bus on a bus that is in use. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { ollie, shell, succeed } from "../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";

const SCRIPT = fileURLToPath(new URL("../../../docs/operations/backup-bus", import.meta.url));

Deno.test("doctor warns of a bus in a directory that the system cleans, also behind a link", async () => {
  for (const [parent, isCleaned] of [["/tmp", true], ["/var/tmp", true], ["/var/lib", false]] as const) {
    using directory = temporaryDirectory();
    const bus = Deno.makeTempDirSync({ dir: parent });
    using _bus = { [Symbol.dispose]: () => Deno.removeSync(bus, { recursive: true }) };
    Deno.symlinkSync(bus, `${directory.path}/link`);
    await succeed("pub", "-d", "red", bus, "color");
    const { stdout } = await ollie(["doctor", `${directory.path}/link`]);
    assert.equal(stdout.includes(`the system removes files in ${parent} without notice`), isCleaned, stdout);
    assert.equal(/^note +place /m.test(stdout), isCleaned, stdout);
  }
});

Deno.test("the script removes nothing when one of its arguments is wrong", async () => {
  using directory = temporaryDirectory();
  const cwd = directory.path;
  await shell("mkdir unmounted; ollie pub -d red ./copy color", { cwd });
  for (const args of ["unmounted copy", "copy .", "copy", "copy ''"]) {
    assert.equal((await shell(`"$SCRIPT" ${args}`, { cwd, env: { SCRIPT } })).code, 1, args);
  }
  assert.equal(await succeed("events", "-f", "text", `${cwd}/copy`), "color red\n");
});

Deno.test("the script keeps the copy of a lost bus when a publisher has begun a new one", async () => {
  using directory = temporaryDirectory();
  const run = (script: string) =>
    shell(`set -e; ${script}; "$SCRIPT" bus copy`, { cwd: directory.path, env: { SCRIPT } });
  // Neither a prune of all events nor a first worker makes it another bus.
  const changes = [
    "ollie pub -d red ./bus color",
    "ollie prune -e color --keep 0 ./bus; ollie pub -d blue ./bus color",
    "ollie work -g g --drain ./bus -- true",
  ];
  for (const change of changes) {
    const { code, stderr } = await run(change);
    assert.equal(code, 0, stderr);
  }
  const { code, stderr } = await run("rm -r bus; ollie pub -d green ./bus color");
  assert.deepEqual([code, /it is the copy of another bus/.test(stderr)], [1, true], stderr);
  assert.equal(await succeed("events", "-f", "text", `${directory.path}/copy`), "color blue\n");
});

Deno.test("the script names a missing program before it writes anything", async () => {
  using directory = temporaryDirectory();
  const cwd = directory.path;
  await shell('ollie pub -d red ./bus color; mkdir bin; ln -s "$(command -v rsync)" bin/', { cwd });
  const { code, stderr } = await shell('PATH=$PWD/bin "$SCRIPT" bus copy', { cwd, env: { SCRIPT } });
  assert.deepEqual([code, stderr], [1, "backup-bus: cannot back up bus: sqlite3 is missing; install it\n"]);
  assert(!exists(`${cwd}/copy`));
});

Deno.test("a backup of a busy bus has whole events, and each of them is a job that is done or still to do", async () => {
  using directory = temporaryDirectory();
  const cwd = directory.path;
  let published = 0;
  let saved = 0;
  {
    await using bus = new DirectoryBus(`${cwd}/bus`);
    const jobs = bus.work("g", "n", { history: 1_000_000 });
    await jobs.ready;
    const working = (async () => {
      for await (const job of jobs) await job.ack();
    })();
    let isBusy = true;
    const publishing = (async () => {
      for (; isBusy; published++) {
        await bus.publish("n", `${published}`, { headers: { n: `${published}` }, key: `${published}` });
      }
    })();
    // Later runs update the copy of the first one.
    for (let run = 0; run < 3 || saved === 0; run++) {
      saved = published;
      const { code, stderr } = await shell('"$SCRIPT" bus copy', { cwd, env: { SCRIPT } });
      assert.equal(code, 0, stderr);
    }
    isBusy = false;
    await publishing;
    await jobs.return();
    await working;
  }

  await using copy = new DirectoryBus(`${cwd}/copy`);
  const readEvents = () => Array.fromAsync(copy.subscribe("n", { from: "start", until: "now" }));
  assert((await readEvents()).length >= saved);
  // A publisher that repeats everything finds no key without its event.
  await Promise.all(Array.from({ length: published }, (_, n) => {
    return copy.publish("n", `${n}`, { headers: { n: `${n}` }, key: `${n}` });
  }));
  const events = await readEvents();
  assert.equal(new Set(events.map((event) => event.text())).size, published);
  for (const event of events) assert.equal(event.headers?.n, event.text());
  const work = await ollie(["work", "-g", "g", "-j", "4", "--drain", `${cwd}/copy`, "--", "true"]);
  assert.equal(work.code, 0, work.stderr);
  assert.equal((await copy.groups.list())[0].done, events.length);
  assert.match((await ollie(["doctor", `${cwd}/copy`])).stdout, /^ok +index +it is sound/m);
});
