/** The habits of other programs: each spelling either works, or gets an error that shows the right one. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { MAX_PAYLOAD_BYTES } from "../../../lib/core/event/limits.ts";
import { startHub } from "../../servers/hub/running_hub.ts";
import { ollie, succeed } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { type TemporaryDirectory, temporaryDirectory } from "../../support/temporary.ts";

/**
 * Creates a directory with the bus `./bus`, which has events, a work group and a recurring event, and with `tokens`.
 */
async function workplace(): Promise<TemporaryDirectory> {
  const directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  for (const [topic, payload] of [["color", "red"], ["size", "big\n"], ["color", "blue"], ["key.#", ""], ["a*", "x"]]) {
    await bus.publish(topic, payload);
  }
  for (const [topic, key] of [["backup", "yearly"], ["one", "both"], ["two", "both"]]) {
    await bus.publish(topic, "", { cron: "0 3 29 2 *", timeZone: "UTC", key });
  }
  await using jobs = bus.work("paint", "color");
  await jobs.ready;
  Deno.writeTextFileSync(`${directory.path}/tokens`, "0123456789abcdef0123456789abcdef ann sub=color\n");
  return directory;
}

/** Command lines, in the order in which they run, each with its output. */
const WORKING: readonly (readonly [line: string, stdout: string | RegExp, stdin?: string])[] = [
  ["sub -t size ./bus", "big\n"],
  ["sub --all --topic=size -e color ./bus", "red\nbig\nblue\n"],
  ["topics -t size ./bus", /^size\t1\t.*\n$/],
  ["work -g sizes -t size --drain ./bus -- cat", "big\n"],
  ["token add tokens bob -t size", /^\S+\n$/],

  ["events ./bus", "red\nbig\nblue\n\nx\n"],
  ["events -f raw ./bus", "redbig\nbluex"],
  ["events -0 -t color -t size ./bus", "red\0big\n\0blue\0"],
  ["events -t \\key.# -t \\a* -f {topic} ./bus", "key.#\na*\n"],

  ["sub --json ./bus", /^\{.*"payload":"red"\}\n$/],
  ["events --json -f json -t size ./bus", /^\{.*"payload":"big\\n"\}\n$/],
  ["topics -f json ./bus", /^\{"topic":"a\*","events":1,/],
  ["stat --format=json ./bus", /^\{"bus":"\.\/bus",/],
  ["doctor -f json ./bus", /^\{"check":/],
  ["jobs -f json ./bus", /^\{"name":"paint",/],
  ["token list --json tokens", /"name":"bob","permissions":\["pub=size","sub=size"\],"signed":false\}\n$/],
  ["pub -f json ./other", "", '{"topic":"color","payload":"green"}\n'],
  ["events -f text ./other", "color green\n"],

  ["later cancel ./bus yearly", ""],
  ["later -f json ./bus", /^(\{.*"topic":"(one|two)".*\}\n){2}$/],
];

Deno.test("the spellings of other programs and subcommands work", async (t) => {
  using directory = await workplace();
  for (const [line, expected, stdin] of WORKING) {
    await t.step(line, async () => {
      const { code, stdout, stderr } = await callOllie(line.split(" "), { cwd: directory.path, stdin });
      // The doctor's status depends on the machine.
      assert(code === 0 || line.startsWith("doctor"), stderr);
      if (typeof expected === "string") assert.equal(stdout, expected);
      else assert.match(stdout, expected);
    });
  }
});

/** Command lines, each with a part of its error, and its status unless that is 2. */
const REFUSED: readonly (readonly [line: string, hint: string, status?: number])[] = [
  ["sub --json -f text ./bus", "--json and --format text do not go together"],
  ["hub --json --log text", "--json and --log text do not go together"],
  ["clients -f xml", "-f must be text or json"],
  ["jobs retry --json ./bus", "retry prints text; use show --json"],
  ["token add tokens bob -f json", "--json goes with list, not add"],

  ["sub ./bus color.>", "write ollie sub -t 'color.>' ./bus"],
  ["events color ./bus", "write ollie events -t color ./bus"],
  ["sub -h localhost -t color", "-h shows the help, and takes no value; name a server by its address"],
  ["hub -h 0.0.0.0", "write -l "],
  ["sub -s nats://localhost color", "in the place of BUS, such as ws://HOST:PORT or nats://HOST:PORT"],
  ["pub -p 1883 -t color", "unknown option -p; name a server by its address"],
  ["sub -u ann ./bus", "write :TOKEN@ or USER:PASSWORD@ before the host"],
  ["sub -C 1 ./bus", "write -c N"],
  ["sub --from 10m ./bus", "write --since TIME"],
  ["sub --replay 5 ./bus", "write --last N"],
  ["sub --queue paint ./bus", "use ollie work -g GROUP"],
  ["request -H a:b ./bus color", "write --header NAME=VALUE"],

  ["sub -t color/# ./bus", "write 'color.>', or '\\color/#' for a topic of that name"],
  ["events -t a/+/b ./bus", "write 'a.*.b'"],
  ["topics -t # ./bus", "write '>'"],
  ["link -t a.+ ./bus ./other", "write 'a.*'"],
  ["work -g g -t /a/# ./bus -- cat", "write '%.a.>'"],
  ["token add tokens bob --sub color/#", "write 'color.>'"],
  ["events -t color* ./bus", "* is not a wildcard: a wildcard must be a whole segment"],

  ["jobs status", "ACTION must be list, show, logs, wait, cancel, retry, drop, pause, resume, remove-filter or delete"],
  ["later rm ./bus 1", "ACTION must be list or cancel"],
  ["later cancel ./bus both", "several events have this key; add --topic or --author", 1],
  [
    "request -W 1ms -d x -t size ./bus",
    "Start one with ollie work -e TOPIC --reply, or wait longer with --timeout",
    124,
  ],
];

Deno.test("a habit that does not work gets an error with the right spelling", async (t) => {
  using directory = await workplace();
  for (const [line, hint, status = 2] of REFUSED) {
    await t.step(line, async () => {
      const { code, stdout, stderr } = await callOllie(line.split(" "), { cwd: directory.path });
      assert.deepEqual([code, stdout], [status, ""], stderr);
      assert(stderr.includes(hint), stderr);
    });
  }
});

Deno.test("ollie events ends the line of an event that is too long for memory", async () => {
  using directory = temporaryDirectory();
  const long = "x".repeat(MAX_PAYLOAD_BYTES + 1);
  for (const stdin of [long, `${long}\n`]) await ollie(["pub", "--max-payload", "11M", directory.path], { stdin });
  assert(await succeed("events", directory.path) === `${long}\n${long}\n`);
});

Deno.test("a client without a token learns where to write one", async () => {
  using directory = await workplace();
  await using hub = await startHub(`${directory.path}/bus`, { args: ["--tokens", `${directory.path}/tokens`] });
  for (const subcommand of ["jobs", "later", "clients", "sub"]) {
    const { code, stderr } = await ollie([subcommand, hub.url]);
    assert(code === 1 && stderr.endsWith("; in the address, write :TOKEN@ before the host\n"), stderr);
  }
});
