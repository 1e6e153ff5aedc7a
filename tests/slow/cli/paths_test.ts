/** Paths that lead through symbolic links, as `/tmp` does on macOS. */
import assert from "node:assert/strict";
import { ollie, shell, startListening } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Ways to write the path of `real/NAME`. */
const SPELLINGS: Record<string, (name: string) => string> = {
  "a link to its directory": (name) => `link/${name}`,
  "a link and ..": (name) => `deep/../${name}`,
};

function createLinks(path: string): void {
  Deno.mkdirSync(`${path}/real/sub`, { recursive: true });
  Deno.symlinkSync("real", `${path}/link`);
  Deno.symlinkSync("real/sub", `${path}/deep`);
}

Deno.test("ollie work handles the jobs of a bus that is a link", async () => {
  using directory = temporaryDirectory();
  const script = "ollie pub -d red ./real color; ln -s real link; ollie work -g g --drain ./link -- cat";
  const { code, stdout } = await shell(script, { cwd: directory.path });
  assert.deepEqual([code, stdout], [0, "red"]);
});

Deno.test("ollie pub refuses a link without a target, as that of a disk which is not mounted", async () => {
  using directory = temporaryDirectory();
  Deno.symlinkSync("disk/bus", `${directory.path}/bus`);
  const { code, stderr } = await ollie(["pub", "-d", "red", "bus", "color"], { cwd: directory.path });
  assert.equal(code, 1);
  assert.match(stderr, /its path contains a broken symbolic link\n$/);
});

for (const [how, spell] of Object.entries(SPELLINGS)) {
  Deno.test(`each subcommand finds its files by ${how}`, async () => {
    using directory = temporaryDirectory();
    createLinks(directory.path);
    const [bus, copy, cursor, tokens] = ["bus", "copy", "cursor", "tokens"].map(spell);
    const { code, stdout, stderr } = await shell(
      `set -e
      ollie pub -d red ${bus} color
      ollie pub --key 1 --header a=b -d green dir:${bus} color
      ollie sub --all --cursor ${cursor} -f text ${bus}
      ollie sub --all --cursor real/cursor -f text real/bus
      ollie work -g g --drain ${bus} -- sh -c 'cat; echo'
      ollie jobs --json ${bus} | jq .done
      ollie prune --keep 1 ${bus}
      ollie events -f json ${bus} | ollie pub --json ${copy}
      ollie events -f text real/copy
      for command in stat topics later tick doctor; do ollie $command ${bus} >/dev/null; done
      ollie token add ${tokens} ann --all >/dev/null
      ls . real | xargs`,
      { cwd: directory.path },
    );
    assert.equal(code, 0, stderr);
    assert.deepEqual(stdout.trimEnd().split("\n"), [
      ...["color red", "color green", "red", "green", "2", "removed 1 event (264 bytes)", "color green"],
      ".: deep link real real: bus copy cursor sub tokens",
    ]);
  });

  Deno.test(`a server finds its bus, its tokens and its socket by ${how}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    createLinks(path);
    const [bus, tokens, socket] = ["bus", "tokens", "9p"].map((name) => `${path}/${spell(name)}`);
    Deno.writeTextFileSync(`${path}/real/tokens`, "0123456789abcdef0123 ann all\n");
    const options = ["--listen", "0", "--tokens", tokens, "--9p", `unix:${socket}`, "--retention", "keep=2"];
    const { running, address } = await startListening("hub", [...options, bus]);
    await using _hub = running;
    const hub = address.replace("http://", "ws://:0123456789abcdef0123@");
    const { code, stdout, stderr } = await shell(`set -e
      for color in red green blue; do ollie pub -d $color ${hub} color; done
      while [ $(ls ${path}/real/bus/events | wc -l) != 2 ]; do sleep 0.05; done
      ollie events -f text ${hub}
      ollie events -f text unix:${socket}
      ollie work -g g --drain ${hub} -- cat`);
    assert.deepEqual([code, stdout], [0, `${"color green\ncolor blue\n".repeat(2)}greenblue`], stderr);
  });
}

Deno.test("a server stays with its directory when the link to it is changed", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  createLinks(path);
  const { running, address } = await startListening("hub", ["--listen", "0", `${path}/link`]);
  await using _hub = running;
  const { stdout } = await shell(
    `ln -sfn real/sub link; ollie pub -d red ${address.replace("http", "ws")} color; ollie events -f text real`,
    { cwd: path },
  );
  assert.equal(stdout, "color red\n");
});
