/** The subcommands and interfaces on a SQLite bus, and `sqlite3` beside them. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { publishMany, temporaryDatabase } from "../../../backends/sqlite/database.ts";
import { until } from "../../../support/deadline.ts";
import { end, ollie, Running, shell, startHubWith, startListening, succeed } from "../../../support/ollie.ts";

Deno.test("the subcommands share a SQLite bus behind a symbolic link, with nothing running in between", async () => {
  using database = temporaryDatabase();
  const { code, stdout, stderr } = await shell(
    `set -e; mkdir real; ln -s real link; ln -s link/bus.db alias; bus=sqlite:link/bus.db
    printf 'red\\ngreen\\n' | ollie pub -l $bus color
    ollie pub --no-sync --in 1s -d due sqlite:alias alarm
    until [ -z "$(ollie later $bus)" ]; do ollie tick $bus; done
    ollie sub -f text $bus
    ollie work -g g -e color --drain sqlite:alias -- sh -c 'cat; echo " \${OLLIE_BUS%%/*}"'
    ollie jobs --json $bus | jq .done
    ollie prune --keep 2 $bus
    ollie topics $bus | cut -f 1,2
    ollie stat --json $bus | jq -c '[.kind, .events]'
    ollie doctor $bus >/dev/null
    ollie pub -d last $bus color
    cp real/bus.db copy.db; ollie events sqlite:copy.db`,
    { cwd: database.directory },
  );
  assert.equal(code, 0, stderr);
  assert.deepEqual(stdout.trim().split("\n"), [
    "color red",
    "red sqlite:",
    "green sqlite:",
    "2",
    "removed 1 event (264 bytes)",
    "alarm\t1",
    "color\t1",
    '["sqlite",2]',
    "green",
    "due",
    "last",
  ]);
});

Deno.test("a mistaken address gets its remedy, and creates nothing", async () => {
  using database = temporaryDatabase();
  const mistakes = {
    "hub bus.db": /write sqlite:bus\.db/,
    "pub -d x ./bus.sqlite a": /write sqlite:\.\/bus\.sqlite/,
    "hub sqlite://bus.db": /write sqlite:bus\.db/,
    "hub sqlite:~/bus.db": /\$HOME/,
    "hub sqlite:bus.db?mode=ro": /no options/,
    "hub sqlite::memory:": /write mem:/,
    "hub sqlite:no/bus.db": /directory is missing/,
    "events sqlite:bus.db": /there is no bus/,
    "jobs sqlite:bus.db": /there is no bus/,
    "prune --keep 1 sqlite:bus.db": /no such file/,
  };
  for (const [line, remedy] of Object.entries(mistakes)) {
    assert.match((await ollie(line.split(" "), { cwd: database.directory })).stderr, remedy);
  }
  assert.deepEqual([...Deno.readDirSync(database.directory)], []);
});

Deno.test("a sandboxed hub checkpoints and prunes, and names no path to its clients", async () => {
  using database = temporaryDatabase();
  const { running, address } = await startListening("hub", ["-l", "0", "--retention", "keep=5", database.address]);
  await using hub = running;
  await using client = await openRawBus(address.replace("http", "ws"));
  for (let round = 0; round < 20; round++) await publishMany(client, 4, 500_000);
  assert(Deno.statSync(`${database.path}-wal`).size < 32e6);
  await until("the retention", async () => JSON.parse(await succeed("stat", "--json", database.address)).events === 5);
  const replay = await (await fetch(`${address}/sub/none?after=zzz.5&until=now`)).text();
  assert.match(replay, /does not know/);
  assert(!replay.includes("bus.db"), replay);
  await client.close();
  assert.deepEqual(await end(hub), []);
  assert.equal(Deno.statSync(`${database.path}-wal`).size, 0);
});

Deno.test("an event crosses between MQTT, ntfy, 9P and other processes", async () => {
  using database = temporaryDatabase();
  const options = ["-l", "0", "--9p", `unix:${database.directory}/9p`, database.address];
  await using hub = (await startListening("hub", options)).running;
  const ninep = await hub.listening();
  const [mqtt, ntfy] = await Promise.all(
    (["mqtt", "ntfy"] as const).map((name) => startHubWith(name, [database.address])),
  );
  await using _mqtt = mqtt.running, _ntfy = ntfy.running;
  await using subscriber = await Running.sub("-m", "-f", "{payload}", ninep);
  await shell(
    `mosquitto_pub -L ${mqtt.address}/a -q 1 -m 1; curl -d 2 ${ntfy.address}/a; ollie pub -d 3 ${database.address} a`,
  );
  assert.deepEqual(await subscriber.stdout.take(3), ["1", "2", "3"]);
});

Deno.test("sqlite3 reads the view, and both of its backups are buses", async () => {
  using database = temporaryDatabase();
  await using bus = await openRawBus(database.address);
  const { id, time } = await bus.publish("a/b%2F", '{"n":1}', { headers: { h: "v" } });
  const { stdout, stderr } = await shell(
    `sqlite3 bus.db "select id, time, topic, payload ->> 'n', headers ->> 'h', hex(payload_blob) from events"
    sqlite3 bus.db "vacuum into 'one.db'" '.backup two.db'
    for copy in one two; do ollie pub -d $copy sqlite:$copy.db a; ollie events sqlite:$copy.db; done`,
    { cwd: database.directory },
  );
  assert.equal(stderr + stdout, `${id}|${time}|a/b%2F|1|v|7B226E223A317D\n{"n":1}\none\n{"n":1}\ntwo\n`);
});

Deno.test("ollie doctor and a replay report a damaged page, and repair nothing", async () => {
  using database = temporaryDatabase();
  const { path, address } = database;
  await ollie(["pub", "-l", address, "a"], { stdin: `${"x".repeat(400)}\n`.repeat(1000) });
  const damaged = Deno.readFileSync(path).fill(0xff, 80 * 4096, 90 * 4096);
  Deno.writeFileSync(path, damaged);
  for (const subcommand of ["doctor", "events"]) {
    const { code, stdout, stderr } = await ollie([subcommand, address]);
    assert.match(`${code} ${stdout}${stderr}`, /^1 .*damaged.*backup/s);
  }
  assert.deepEqual(Deno.readFileSync(path), damaged);
});
