/** Ollie together with the shell pair `inotify-pub` and `inotify-sub`, whose events it shares. */
import assert from "node:assert/strict";
import { needsLinux } from "../support/linux.ts";
import { OLLIE, Running, shell } from "../support/ollie.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("three terminals receive red, blue, one, two and green", async () => {
  using directory = temporaryDirectory();
  const env = { BUS: `${directory.path}/a` };
  await shell(`echo red | ollie pub "$BUS" color; echo blue | ollie pub "$BUS" color`, { env });
  await using termB = new Running([...OLLIE, "sub", "-m", env.BUS]);
  assert.deepEqual(await termB.stdout.take(2), ["red", "blue"]);
  await shell(`echo one | ollie pub "$BUS" number`, { env });
  assert.equal(await termB.stdout.next(), "one");
  await using termC = new Running([...OLLIE, "sub", "-m", "-e", "color", env.BUS]);
  assert.deepEqual(await termC.stdout.take(2), ["red", "blue"]);
  await shell(`echo two | ollie pub "$BUS" number; echo green | ollie pub "$BUS" color`, { env });
  assert.deepEqual(await termB.stdout.take(2), ["two", "green"]);
  assert.equal(await termC.stdout.next(), "green");
});

/** Publishes with the same calls as `inotify-pub`. */
const SCRIPT = `
  script_pub() {
    local date name
    date=$(TZ=UTC date --iso-8601=ns) && mkdir -p "$1/tmp" && mkdir -p "$1/events" && name="\${date}_$2" &&
    cat > "$1/tmp/$name" && mv --no-clobber "$1/tmp/$name" "$1/events"
  }`;

Deno.test(
  needsLinux("GNU date and mv", "ollie sub prints stored and live events that a script publishes"),
  async () => {
    using directory = temporaryDirectory();
    const env = { BUS: directory.path };
    await shell(`${SCRIPT}; echo red | script_pub "$BUS" color; echo "a b" | script_pub "$BUS" "two words"`, { env });
    await using sub = await Running.sub("-m", "-f", "text", directory.path);
    assert.deepEqual(await sub.stdout.take(2), ["color red", "two%20words a b"]);
    await shell(`${SCRIPT}; for i in 1 2 3; do echo $i | script_pub "$BUS" n; done`, { env });
    assert.deepEqual(await sub.stdout.take(3), ["n 1", "n 2", "n 3"]);
  },
);

Deno.test(needsLinux("GNU date and mv", "the events of ollie and of scripts have one order"), async () => {
  using directory = temporaryDirectory();
  const { stdout } = await shell(
    `${SCRIPT}; for i in 1 2 3; do echo s$i | script_pub "$BUS" n; echo o$i | ollie pub "$BUS" n; done
     ollie sub -c 6 "$BUS"; ls "$BUS/events" | LC_ALL=C sort | while read -r name; do cat "$BUS/events/$name"; done`,
    { env: { BUS: directory.path } },
  );
  const order = "s1\no1\ns2\no2\ns3\no3\n";
  assert.equal(stdout, order + order);
});
