/** Faults that take a mount or a namespace to cause. */
import assert from "node:assert/strict";
import { OLLIE, ollie, Running, shell } from "../../support/ollie.ts";
import { fillRest } from "../../support/small_disk.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a full disk has exactly the events that were reported as published, and each is complete", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/small`;
  Deno.mkdirSync(bus);
  await shell(`mount -t tmpfs -o size=1m ollie "$BUS"`, { env: { BUS: bus } });
  try {
    const payload = "x".repeat(10_000);
    const lines = await ollie(["pub", "-lv", bus, "n"], { stdin: `${payload}\n`.repeat(200) });
    assert.equal(lines.code, 1);
    const ids = lines.stdout.trim().split("\n");
    assert(ids.length > 50 && ids.length < 110, `${ids.length} published`);
    assert.equal(
      lines.stderr,
      `ollie pub: line ${ids.length + 1}: cannot publish to ${bus}: no space left on device; ` +
        `the lines before it were published\n`,
    );
    const large = await ollie(["pub", bus, "n"], { stdin: "x".repeat(1_000_000) });
    assert.deepEqual([large.code, large.stderr], [
      1,
      `ollie pub: cannot publish to ${bus}: no space left on device\n`,
    ]);
    assert.deepEqual([...Deno.readDirSync(`${bus}/tmp`)], []);
    const { stdout } = await ollie(["sub", "-0", "-c", `${ids.length}`, bus]);
    assert.deepEqual(stdout.split("\0").slice(0, -1), ids.map(() => payload));
    // Publishing works again when there is room.
    Deno.removeSync(`${bus}/events/${ids[0]}`);
    assert.equal((await ollie(["pub", "-d", payload, bus, "n"])).code, 0);

    // A cursor needs the numbers of the index.
    {
      await using waiting = new Running([...OLLIE, "sub", "--cursor", `${directory.path}/cursor`, bus]);
      assert.match(
        await waiting.stderr.next() ?? "",
        /is paused: its index cannot be written; .* make room with ollie prune$/,
      );
    }
    fillRest(bus);
    const other = `${directory.path}/other`;
    await ollie(["pub", "-d", "x", other, "n"]);
    const cursor = await ollie(["sub", "-m", "--cursor", `${bus}/cursor`, other], { under: ["timeout", "20"] });
    assert.equal(cursor.code, 1);
    assert.match(cursor.stderr, /^ollie sub: cannot use the cursor .*\/cursor: no space left on device\n$/);
  } finally {
    await shell(`umount "$BUS"`, { env: { BUS: bus } });
  }
});

/** A shell whose processes get no watches, since it sets the limit for its user to 0. */
const WITHOUT_WATCHES = [
  "unshare",
  "-Ur",
  "bash",
  "-c",
  'echo 0 > /proc/sys/user/max_inotify_instances && exec "$@"',
  "-",
];

Deno.test("ollie sub prints events without a watch", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  await using sub = new Running([...WITHOUT_WATCHES, ...OLLIE, "sub", "-m", bus]);
  for (const payload of ["1", "2", "3"]) {
    assert.equal((await ollie(["pub", "-d", `${payload}\n`, bus])).code, 0);
    assert.equal(await sub.stdout.next(), payload);
  }
});
