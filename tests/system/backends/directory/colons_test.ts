/** A bus on a disk that has no colons in names. exFAT has no hard links either. */
import assert from "node:assert/strict";
import { openBus } from "../../../../mod.ts";
import { ollie, startListening, succeed } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Scripts that format and mount the device `$1` at `$2`. The second driver reports EINVAL, as those of Linux do. */
const MOUNT_SCRIPTS = {
  exFAT: 'mkfs.exfat "$1" && mount.exfat-fuse -o umask=077 "$1" "$2"',
  NTFS: 'mkntfs --fast "$1" && ntfs-3g -o umask=077,windows_names "$1" "$2"',
};

const CAUSE = /allows no colons in file names.*"sqlite:bus\.db"/;

/** Mounts an empty disk, until the end of the block. */
function mountDisk(type: keyof typeof MOUNT_SCRIPTS): Disposable & { readonly path: string } {
  const directory = temporaryDirectory();
  const [image, path] = [`${directory.path}/image`, `${directory.path}/mount`];
  Deno.mkdirSync(path);
  // The kernel frees a detached device when its driver closes it.
  const script = `truncate -s 50M "$1" && set -- "$(losetup --find --show "$1")" "$2" || exit
    trap 'losetup --detach "$1"' EXIT; ${MOUNT_SCRIPTS[type]}`;
  const { success, stderr } = new Deno.Command("bash", { args: ["-c", script, "bash", image, path] }).outputSync();
  assert(success, new TextDecoder().decode(stderr));
  return {
    path,
    [Symbol.dispose]() {
      new Deno.Command("umount", { args: ["-l", path] }).outputSync();
      directory[Symbol.dispose]();
    },
  };
}

for (const type of ["exFAT", "NTFS"] as const) {
  Deno.test(`ollie pub names the cause on ${type}, for plain, keyed and delayed events`, async () => {
    using disk = mountDisk(type);
    for (const options of [[], ["--key=k"], ["--in=1h"]]) {
      const { code, stderr } = await ollie(["pub", ...options, "-d", "red", `${disk.path}/bus`]);
      assert.equal(code, 1);
      assert.match(stderr, CAUSE);
    }
  });

  Deno.test(`a hub names the cause to its client on ${type}`, async () => {
    using disk = mountDisk(type);
    const { running, address } = await startListening("hub", ["--listen", "127.0.0.1:0", `${disk.path}/bus`]);
    await using _hub = running;
    for (const query of ["", "?due=1h"]) {
      const response = await fetch(`${address}/pub/color${query}`, { method: "POST", body: "red" });
      assert.match(await response.text(), CAUSE);
    }
    await using client = await openBus(address.replace("http", "ws"));
    await assert.rejects(client.publish("color", "red"), CAUSE);
  });

  Deno.test(`ollie doctor reports a problem with a directory on ${type}`, async () => {
    using disk = mountDisk(type);
    Deno.mkdirSync(`${disk.path}/events`);
    const { code, stdout } = await ollie(["doctor", disk.path]);
    assert.equal(code, 1);
    assert.match(stdout, CAUSE);
  });
}

Deno.test("a SQLite bus on exFAT has events, keys, schedules, cursors and jobs", async () => {
  using disk = mountDisk("exFAT");
  const address = `sqlite:${disk.path}/bus.db`;
  await succeed("pub", "--key=k", "-d", "red", address, "color");
  await using bus = await openBus(address);
  await bus.publish("color", "red", { key: "k" });
  await using colors = bus.subscribe("color", { from: "start", cursor: `${disk.path}/cursor` });
  assert.equal((await colors.next()).value?.detail, "red");
  const job = Promise.withResolvers<unknown>();
  await bus.work("paint", "color", ({ detail }) => job.resolve(detail)).ready;
  await succeed("pub", "--in=1s", "-d", "green", address, "color");
  assert.equal((await colors.next()).value?.detail, "green");
  assert.equal(await job.promise, "red");
  await succeed("doctor", address);
});
