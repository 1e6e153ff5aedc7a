/** Upgrades and restored copies, with the command: beside other processes and users, and on failing disks. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { FIRST_FORMAT, FORMAT } from "../../../../lib/backends/store/format.ts";
import { DISK_ERROR_REMEDY } from "../../../../lib/platform/sqlite/sqlite.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { MAILS, readTables, STORES, unpackSample } from "../../../backends/store/formats/sample.ts";
import { captureConsole } from "../../../support/console.ts";
import { Machine, USERS } from "../../../support/machine.ts";
import { OLLIE, ollie, Running, shell, startListening, succeed } from "../../../support/ollie.ts";
import { CuttableDisk } from "../../../support/power_cut.ts";
import { fillRest, smallDisk } from "../../../support/small_disk.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Starts a process that has a file open and is idle, as an older Ollie would be. */
async function holdOpen(file: string, sql = ""): Promise<Running> {
  const holder = new Running(["sqlite3", file]);
  await holder.write(`${sql}; SELECT count(*) FROM groups;\n`);
  assert.equal(await holder.stdout.next(), "1");
  return holder;
}

/** Checks that a sample is sound and has its state, after a migration if it needs one. */
async function checkSample(address: string): Promise<void> {
  const doctor = await ollie(["doctor", address]);
  assert.match(doctor.stdout, new RegExp(`^ok .* sound.* in format ${FORMAT}$`, "m"), doctor.stdout);
  assert.match(await succeed("later", address), /backup.*reminder:ann/s);
  assert.match(await succeed("jobs", "list", "-s", "dead", address), /^dead\t.*exit status 3\tmail\.dead$/m);
}

/** Returns the words before a command for which a directory is on a read-only disk. */
function mountReadOnly(path: string): string[] {
  return ["unshare", "-m", "sh", "-ec", 'mount --bind -o ro "$0" "$0"; exec "$@"', path];
}

for (const store of STORES) {
  Deno.test(`each subcommand names the process that prevents the migration of a ${store}`, async () => {
    using directory = temporaryDirectory();
    const { address, file } = unpackSample(FIRST_FORMAT, store, directory.path);
    await using holder = await holdOpen(file);
    const commands = [["later"], ["jobs"], ["doctor"], ["pub", "--key", "a", "-d", "1"], ["hub", "-l", "0"]];
    const lines = [...commands.map((words) => [...words, address]), ["work", "-g", "send", address, "--", "true"]];
    for (const { code, stdout, stderr } of await Promise.all(lines.map((args) => ollie(args)))) {
      assert.equal(code, 1, stderr);
      assert.match(stdout + stderr, new RegExp(`process ${holder.pid} \\(\\S*sqlite3 ${file}\\)`));
    }
  });

  Deno.test(`processes that start together migrate a ${store} once`, async () => {
    using directory = temporaryDirectory();
    const { address } = unpackSample(FIRST_FORMAT, store, directory.path);
    const ended = await Promise.all([..."abcdefghijkl"].map((key) => ollie(["pub", "--key", key, "-d", key, address])));
    assert.match(ended.map(({ stderr }) => stderr).join(""), /^ollie: migrated [^\n]*\n$/);
    assert(ended.every(({ code }) => code === 0));
  });

  for (const fault of ["a kill", "a power cut"]) {
    Deno.test(`the migration of a ${store} survives ${fault} at its writes and syncs`, async () => {
      using disk = new CuttableDisk();
      const outcomes = new Set<string>();
      for (const [call, stride] of [["pwrite64", 5], ["fsync", 1]] as const) {
        for (let count = 1, isKilled = true; isKilled; count += stride) {
          const { address, file } = unpackSample(FIRST_FORMAT, store, Deno.makeTempDirSync({ dir: disk.path }));
          await shell(`sync -f ${disk.path}`);
          const inject = `inject=${call}:signal=KILL:when=${count}`;
          const under = ["strace", "-f", "-o", "/dev/null", "-P", file, "-P", `${file}-wal`, "-e", inject];
          const { code, stderr } = await ollie(["later", address], { under });
          isKilled = code === 137;
          if (fault === "a power cut") await disk.cut().then(() => disk.restart());
          const tables = readTables(file);
          if (stderr.includes("migrated")) assert.equal(parseInt(tables), FORMAT);
          outcomes.add(tables);
          await using bus = await openRawBus(address, { log() {} });
          assert.equal((await bus.later?.list())?.length, 2);
          assert.equal((await bus.groups?.jobs("send", ["done", "dead"]))?.length, 2);
        }
      }
      assert.equal(outcomes.size, 2, "the tables are those of the old format or of the new one");
    });
  }

  Deno.test(`a ${store} is migrated on a full disk`, async () => {
    using disk = smallDisk("size=4M");
    const { address, file } = unpackSample(FIRST_FORMAT, store, disk.path);
    Deno.writeFileSync(
      store === "database" ? `${file}-run/reserve` : `${address}/work/reserve`,
      new Uint8Array(2 ** 20),
    );
    fillRest(disk.path);
    const { code, stderr } = await ollie(["later", address]);
    assert.equal(code, 0, stderr);
    assert.equal(parseInt(readTables(file)), FORMAT);
  });

  Deno.test(`the reader of an older ${store} on a read-only disk learns who can migrate it`, async () => {
    using directory = temporaryDirectory();
    const { address } = unpackSample(FIRST_FORMAT, store, directory.path);
    const { stderr } = await ollie(["later", address], { under: mountReadOnly(directory.path) });
    assert.match(stderr, /has format 7.*; let its owner, the user 0, run ollie doctor/);
  });

  for (const format of [FIRST_FORMAT, FORMAT]) {
    Deno.test(`a ${store} of format ${format} works after a .dump, with the SQL that its error names`, async () => {
      using directory = temporaryDirectory();
      const { address, file } = unpackSample(format, store, directory.path);
      await shell(`sqlite3 ${file} .dump >dump; rm -rf ${file} ${file}-*; sqlite3 ${file} <dump`, {
        cwd: directory.path,
      });
      if (store === "database") {
        const [, sql] = (await ollie(["events", address])).stderr.split("with sqlite3: ");
        assert.equal((await shell(`sqlite3 ${file} '${sql}'`)).code, 0);
        // The check of the write-ahead log reads this page.
        const query = "SELECT rootpage FROM sqlite_schema WHERE name = 'stamp'";
        assert.equal((await shell(`sqlite3 ${file} "${query}"`)).stdout, "3\n");
      }
      await checkSample(address);
    });
  }
}

Deno.test("a plain ollie pub succeeds while a migration has locked work/", async () => {
  using directory = temporaryDirectory();
  const { address, file } = unpackSample(FIRST_FORMAT, "directory", directory.path);
  await using _holder = await holdOpen(file, ".once /dev/null\nPRAGMA locking_mode = EXCLUSIVE;\nBEGIN EXCLUSIVE");
  await succeed("pub", "-d", "1", address);
});

Deno.test("a hub does not show its clients the processes that prevent a migration", async () => {
  using directory = temporaryDirectory();
  using _warnings = captureConsole("warn");
  const { address, file } = unpackSample(FIRST_FORMAT, "directory", directory.path);
  await using _holder = await holdOpen(file);
  await using bus = await openRawBus(address);
  const logged: string[] = [];
  await using hub = await serveHub(bus, { port: 0, log: (line) => logged.push(line) });
  const response = await fetch(`${hub.url}/pub/a?due=1h`, { method: "POST" });
  assert.match(await response.text(), /^the [\w ]+; the operator's log has the reason\n$/);
  assert.match(logged.join("\n"), /cannot be migrated.* has it open/);
});

Deno.test("a user who may only read a SQLite bus reads it once its owner has migrated it", async () => {
  using machine = new Machine(0o755);
  const { address } = unpackSample(FIRST_FORMAT, "database", machine.bus);
  await shell(`chown -R ${USERS.owner.uid} ${machine.bus}; chmod -R a+rX ${machine.bus}`);
  const read = `ollie events -e mail.done ${address}`;
  assert.match((await machine.run("reader", read)).stderr, new RegExp(`the user ${USERS.owner.uid}, run ollie doctor`));
  await machine.succeed("owner", `ollie doctor ${address}`);
  assert.equal(await machine.succeed("reader", read), "done\n");
});

Deno.test("a hub on a new directory creates work/, so that no newer version does", async () => {
  using directory = temporaryDirectory();
  await using _ = (await startListening("hub", ["-l", "0", directory.path])).running;
  assert.equal(parseInt(readTables(`${directory.path}/work/groups.db`)), FORMAT);
});

Deno.test("a hub is not ready while it may not write work/, or may only read the bus", async () => {
  using machine = new Machine(0o755);
  await machine.succeed(
    "owner",
    "mkdir -m 755 $bus/events; ollie pub --key a -d 1 $bus; chmod 444 $bus/work/groups.db*",
  );
  for (const user of ["owner", "reader"] as const) {
    await using hub = machine.start(user, "hub -l 0 $bus");
    const response = await fetch(new URL("readyz", (await hub.listening()).replace(/^ws/, "http")));
    assert.equal(response.status, 503, await response.text());
  }
});

Deno.test("/readyz and ollie doctor report a damaged work/", async () => {
  using directory = temporaryDirectory();
  const { address, file } = unpackSample(FORMAT, "directory", directory.path);
  await shell(`sqlite3 ${file} 'PRAGMA wal_checkpoint(TRUNCATE)'; yes | head -c 4096 1<>${file}`);
  const hub = await startListening("hub", ["-l", "0", address]);
  await using _ = hub.running;
  const response = await fetch(new URL("readyz", hub.address.replace(/^ws/, "http")));
  assert.equal(response.status, 503, await response.text());
  assert.match(
    (await ollie(["doctor", address])).stdout,
    new RegExp(`^problem +work +file is not a database: ${DISK_ERROR_REMEDY}; otherwise restore`, "m"),
  );
});

for (
  const command of [`sqlite3 database "VACUUM INTO 'copy'"`, "sqlite3 database '.backup copy'", "cp database copy"]
) {
  Deno.test(`the copy of ${command} can be read on a read-only disk`, async () => {
    using directory = temporaryDirectory();
    unpackSample(FORMAT, "database", directory.path);
    await shell(command, { cwd: directory.path });
    const [address, under] = [`sqlite:${directory.path}/copy`, mountReadOnly(directory.path)];
    assert.equal((await ollie(["events", "-e", "mail.*", address], { under })).stdout, `${MAILS.join("\n")}\n`);
    assert.match((await ollie(["jobs", "list", address], { under })).stdout, /^dead\t.*exit status 3\tmail\.dead$/m);
    assert.match((await ollie(["pub", "-d", "1", address], { under })).stderr, /it is on a read-only disk/);

    await using subscriber = new Running([...under, ...OLLIE, "sub", "-m", "-f", "text", "-e", "color", address]);
    assert.equal(await subscriber.stdout.next(), "color red");
    await succeed("pub", "-d", "blue", address, "color");
    assert.match(`${await subscriber.stderr.next()}`, /start this program again/);
  });
}
