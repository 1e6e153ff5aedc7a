/** A bus on FUSE, which counts as a network file system unless a user declares it local. */
import assert from "node:assert/strict";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { ollie, startListening, succeed } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

/** Mounts an empty directory through FUSE, until the end of the block. */
function mountFuse(): Disposable & { readonly path: string } {
  const directory = temporaryDirectory();
  const [disk, path] = [`${directory.path}/disk`, `${directory.path}/mount`];
  for (const part of [disk, path]) Deno.mkdirSync(part);
  assert(new Deno.Command("bindfs", { args: [disk, path] }).outputSync().success);
  return {
    path,
    [Symbol.dispose]() {
      new Deno.Command("umount", { args: ["-l", path] }).outputSync();
      directory[Symbol.dispose]();
    },
  };
}

Deno.test("a directory on a network file system has plain events, and refuses what needs the ledger", async () => {
  using mount = mountFuse();
  const path = `${mount.path}/new/bus`;
  await using bus = await openRawBus(path);
  const { deduplication, producers, scheduling, work, headers, expiry } = bus.capabilities;
  assert.deepEqual([deduplication, producers, scheduling, work, headers, expiry], [
    false,
    false,
    false,
    false,
    true,
    true,
  ]);
  for (const option of ["--key=k", "--in=1h", "--cron=@daily"]) {
    const { code, stderr } = await ollie(["pub", option, "-d", "refused", path]);
    assert.equal(code, 1);
    assert.match(stderr, /network file system.*run ollie hub.*create the file \S+\/bus\/\.ollie-local/);
  }
  await assert.rejects(bus.publish("n", "", { key: "k" }), { code: "unsupported" });
  await succeed("pub", "--header", "a=b", "--ttl", "1h", "-d", "plain", path);
  assert.deepEqual([await succeed("events", path), exists(`${path}/work`)], ["plain\n", false]);
});

Deno.test("a hub on a network file system stores the events of a Spoke without its producer", async () => {
  using mount = mountFuse();
  const { running, address } = await startListening("hub", ["--listen", "127.0.0.1:0", mount.path]);
  await using _hub = running;
  await using spoke = new Spoke(address);
  await spoke.publish("n", "red");
  assert.deepEqual([await succeed("events", mount.path), exists(`${mount.path}/work`)], ["red\n", false]);
});

for (const [scheme, markerDirectory] of [["dir:", "bus"], ["sqlite:", "bus-run"]]) {
  Deno.test(`${scheme} has keys and schedules on FUSE once it is declared local, also behind a hub`, async () => {
    using mount = mountFuse();
    const bus = `${scheme}${mount.path}/bus`;
    Deno.mkdirSync(`${mount.path}/${markerDirectory}`);
    Deno.writeTextFileSync(`${mount.path}/${markerDirectory}/.ollie-local`, "");
    await succeed("pub", "--key", "k", "-d", "first", bus);
    const { running, address } = await startListening("hub", ["--listen", "127.0.0.1:0", bus]);
    await using _hub = running;
    await using client = await openRawBus(address.replace("http", "ws"));
    await client.publish("event", "second", { key: "k" });
    const { id } = await client.publish("event", "", { cron: "@yearly" });
    assert.deepEqual([await succeed("events", bus), (await succeed("later", bus)).includes(id)], ["first\n", true]);
  });
}
