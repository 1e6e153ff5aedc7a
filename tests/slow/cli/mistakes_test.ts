/** The mistakes of a new user. None of them exits with 0, creates a file, or shows a secret. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { ollie, type RunOptions, succeed } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** A command line, the text that its error has, and its variables. BUS stands for the path of a bus. */
type Mistake = readonly [typed: string, error: string, env?: RunOptions["env"]];

const NO_BUS = "the current directory is not a bus: name one, such as /tmp/a, or set $OLLIE_BUS";
const UNKNOWN_ZONE = "the local time zone is unknown";

const MISTAKES: Readonly<Record<string, readonly Mistake[]>> = {
  "a word that is not a directory is refused as a bus": [
    ["pub color red", "write ollie pub -d red /tmp/a color; for a new directory, write ./color"],
    ["pub color/wall red", "write ollie pub -d red /tmp/a color/wall;"],
    ["pub color dark red", "write ollie pub -d 'dark red' \"$OLLIE_BUS\" color;", { OLLIE_BUS: "BUS" }],
    ["pub -t color red", "write ollie pub -d red /tmp/a color;"],
    ["pub -d red color BUS", "write ollie pub -d red BUS color;"],
    ["pub -d red a color", "no such directory; for a new directory, write ./a"],
    ["pub -d red -t color", 'cannot use "a" of $OLLIE_BUS as a bus', { OLLIE_BUS: "a" }],
    ["request double 21", "write ollie request -d 21 /tmp/a double;"],
    ["sub color", "for a topic, write -t color;"],
    ["link BUS copy", "write ./copy"],
    ["work -g g --drain color -- true", "write ./color"],
    ["hub color", "write ./color"],
  ],
  "a server without a scheme is refused as a bus": [
    ["pub -d x 127.0.0.1:8080 t", "write ws://127.0.0.1:8080"],
    ["pub -d x localhost:8080/hub t", "write ws://localhost:8080"],
    ["sub //example.com/hub", "there is no such directory"],
    ["sub [::1]:8080", "write ws://[::1]:8080"],
    ["link BUS :SECRET@10.0.0.1:6379", "write redis://10.0.0.1:6379"],
    ["hub :8080", "--listen"],
  ],
  "the current directory is refused unless it is a bus": [
    ["pub -t color -d red", NO_BUS],
    ["work -g g --drain -- true", NO_BUS],
    ["work -g g --drain ./a -- true", "there is no bus; check the path"],
  ],
  "a payload without -d is refused": [
    ["pub BUS color red", "write ollie pub -d red BUS color"],
    ["pub -t color BUS red", "write ollie pub -d red BUS color"],
    ["pub -m red BUS color", "unknown option -m; write -d TEXT"],
    ["request BUS double 21", "write ollie request -d 21 BUS double"],
  ],
  "a time that does not exist is refused": [
    ["pub -d x --at 2027-02-30T10:00Z BUS t", "there is no such time"],
    ["pub -d x --at 2027-03-28T02:30 BUS t", "the clocks of Europe/Berlin skip that time", { TZ: "Europe/Berlin" }],
    ["events --since 2026-04-31 BUS", "there is no such time"],
    ["events --until 2026-02-29T10:00+01:00 BUS", "there is no such time"],
    ["events --since 1h --until 2h BUS", "the period ends before it begins"],
    ["token add --expires 2099-02-30T10:00Z tokens ann --all", "there is no such time"],
  ],
  "a local time is refused if the time zone is not understood": [
    ["pub -d x --at 2099-07-01T12:00 BUS t", UNKNOWN_ZONE, { TZ: "Europe/Berln" }],
    ["pub -d x --cron @daily BUS t", UNKNOWN_ZONE, { TZ: "CET-1CEST,M3.5.0,M10.5.0/3" }],
    ["pub -d x --at 2099-07-01T12:00 BUS t", UNKNOWN_ZONE, { TZ: "IST-5:30" }],
    ["pub -d x --at 2099-07-01T12:00 BUS t", UNKNOWN_ZONE, { TZ: "BST" }],
    ["events --since 2026-07-01 BUS", UNKNOWN_ZONE, { TZ: ":/no/such/file" }],
  ],
  "an error shows no secret of an address": [
    ["pub -d x redis://127.0.0.1:1/a?password=SECRET t", "its login must stand after //"],
    ["sub redis://127.0.0.1:1/a?password=SECRET@SECRET", "its login must stand after //"],
    ["stat redis://127.0.0.1:1?auth=SECRET", "its login must stand after //"],
    ["pub -d x nats://127.0.0.1:1?token=SECRET t", "its login must stand after //"],
    ["pub -d x ws://127.0.0.1:1/?token=SECRET t", "ws://127.0.0.1:1/"],
    ["doctor ws://:SECRET@127.0.0.1:1/?key=SECRET", "ws://127.0.0.1:1/"],
    ["sub amqp://ann:SECRET@host/?key=SECRET", '"amqp://host/?…" is not the address of a bus'],
    ["sub host/?token=SECRET", "begin with ./"],
    ["sub tcp:ann:SECRET@host:564", "is not a 9P address"],
    ["link ws:/host/?token=SECRET ws:/host/?token=SECRET", "cannot link ws:/host/?… to itself"],
    ["sub BUS redis://:SECRET?SECRET@host/a", "unexpected argument"],
    ["prune --keep 1 https://host/#SECRET", "it is not a directory"],
  ],
};

for (const [name, mistakes] of Object.entries(MISTAKES)) {
  Deno.test(name, async () => {
    using directory = temporaryDirectory();
    const bus = `${directory.path}/bus`;
    await succeed("pub", "-d", "red", bus, "color");
    const files = () => globSync("**", { cwd: directory.path }).sort();
    const before = files();
    const withBus = (text: string) => text.replace(/\bBUS\b/g, bus);
    for (const [typed, error, env = {}] of mistakes) {
      const { code, stdout, stderr } = await callOllie(withBus(typed).split(" "), {
        cwd: directory.path,
        env: Object.fromEntries(Object.entries(env).map(([name, value]) => [name, withBus(value)])),
      });
      const said = stdout + stderr;
      assert(code !== 0 && said.includes(withBus(error)) && !said.includes("SECRET"), `${typed}: ${code}, ${said}`);
      assert.deepEqual(files(), before, typed);
    }
  });
}

Deno.test("pub creates a bus that is written as a path, and then takes its name or none", async () => {
  using directory = temporaryDirectory();
  const cwd = directory.path;
  await callOllie(["pub", "-d", "red", "./a", "color"], { cwd });
  await callOllie(["pub", "-d", "green", "a", "color"], { cwd });
  await callOllie(["pub", "-d", "blue", "-t", "color"], { cwd: `${cwd}/a` });
  assert.equal(await succeed("events", "-f", "text", `${cwd}/a`), "color red\ncolor green\ncolor blue\n");
});

Deno.test("a local time is in the zone that date would use", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  // Only the name of the file counts.
  Deno.mkdirSync(`${path}/zoneinfo/Europe`, { recursive: true });
  Deno.writeTextFileSync(`${path}/zoneinfo/Europe/Berlin`, "");
  Deno.symlinkSync(`${path}/zoneinfo/Europe/Berlin`, `${path}/localtime`);
  const cases = [
    ["JST-9", "2099-07-01T12:00", "03:00"],
    ["", "2099-07-01T11:00[Asia/Kolkata]", "05:30"],
    [`:${path}/localtime`, "2099-07-01T12:00", "10:00"],
    ["", "2099-07-01 12:00", "12:00"],
    ["Mars/Olympus", "2099-07-01T12:00-01:00", "13:00"],
  ];
  for (const [TZ, at] of cases) await ollie(["pub", "-d", "x", "--at", at, `${path}/bus`, "t"], { env: { TZ } });
  const lines = (await succeed("later", "--json", `${path}/bus`)).trimEnd().split("\n");
  assert.deepEqual(
    lines.map((line) => JSON.parse(line).time),
    cases.map(([, , time]) => `2099-07-01T${time}:00.000000000Z`),
  );
});

Deno.test("pub says so if the time of --at has passed, and publishes the event", async () => {
  using directory = temporaryDirectory();
  const { stderr } = await ollie(["pub", "-d", "x", "--at", "2020-01-01", directory.path, "t"]);
  assert.equal(stderr, "ollie pub: --at 2020-01-01 has passed: publishing now\n");
  assert.equal(await succeed("events", "-f", "text", directory.path), "t x\n");
});

Deno.test("a client sends the query of a hub's address, and does not show it", async () => {
  const queries: string[] = [];
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => {
    queries.push(new URL(url).search);
    return new Response(null, { status: 403 });
  });
  await using bus = await openRawBus(`ws://127.0.0.1:${server.addr.port}/?key=SECRET`);
  await assert.rejects(bus.publish("t", "x"), (error: Error) => !error.message.includes("SECRET"));
  assert.equal(queries[0], "?key=SECRET");
});
