/** `ollie pub --json`, which publishes the output of `ollie events -f json`. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { ollie, shell, startListening, startServer, succeed } from "../../../support/ollie.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { take } from "../../../support/reading.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

/** Returns the stored events of a directory. */
async function readEvents(path: string): Promise<unknown[]> {
  await using bus = new DirectoryBus(path);
  await using events = bus.subscribe(">", { from: "start", until: "now" });
  return (await take(events, Infinity)).map(({ time, topic, payload, headers }) => ({ time, topic, payload, headers }));
}

Deno.test("a copy by JSON lines has each event once, with its time, topic, headers and payload", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/a`, `${directory.path}/b`];
  const payloads = [
    "red",
    "",
    "two\nlines\n",
    "12345678901234567890",
    '{"b": 1.0,  "a": [ "é", {"payload": 2} ], "b": 2}',
    "\x1b[31m\x7f\u2028",
    Uint8Array.of(0xff, 0, 10),
    "null",
    '"red"',
    '{"a": 1}\n',
    "[1,\n2]",
  ];
  {
    await using bus = new DirectoryBus(from);
    for (const payload of payloads) await bus.publish("a/b.ä", payload, { headers: { "content-type": "x/ä" } });
    await bus.publish("n", "without headers");
  }
  const count = payloads.length + 1;
  const lines = `ollie events -f json "$A" > "$A/lines"`;
  const copies = Array.from({ length: 3 }, () => 'ollie pub --json "$B" < "$A/lines" &').join("\n");
  const { code, stderr } = await shell(`${lines}\n${copies}\nwait`, { env: { A: from, B: to } });
  assert.deepEqual([code, stderr.replace(/^ollie pub: (line \d+: )?not published again: .*\n/gm, "")], [0, ""]);
  const original = await readEvents(from);
  assert.equal(original.length, count);
  assert.deepEqual(await readEvents(to), original);
});

for (const store of ["", "sqlite:"]) {
  Deno.test(`equal lines with different ids are different events on ${store || "a directory"}`, async () => {
    using directory = temporaryDirectory();
    const bus = `${store}${directory.path}/bus`;
    const rows = [[101, "tea"], [102, "coffee"], [101, "tea"], [103, "coffee"]]
      .map(([id, payload]) => JSON.stringify({ id, time: "2020-12-01T09:00:00Z", topic: "sale", payload }));
    assert.equal((await callOllie(["pub", "--json", bus], { stdin: rows.join("\n") })).code, 0);
    assert.equal((await callOllie(["events", bus])).stdout, "tea\ncoffee\ncoffee\n");
  });

  for (const way of ["directly", "through a hub", "through 9P"]) {
    Deno.test(`only a line with an id is a repeat, ${way} on ${store || "a directory"}`, async () => {
      using directory = temporaryDirectory();
      const [bus, socket] = [`${store}${directory.path}/bus`, `unix:${directory.path}/socket`];
      const { running, address } = await startListening("hub", ["--listen", "0", "--9p", socket, bus]);
      await using _hub = running;
      const target = way === "directly" ? bus : way === "through 9P" ? socket : address.replace("http", "ws");
      const publish = async (stdin: string) => {
        assert.equal((await ollie(["pub", "--json", target], { stdin })).code, 0);
        return await succeed("events", "-f", "{time} {payload}", bus);
      };
      const sales = ["coffee", "coffee", "tea", "coffee"];
      const rows = sales.map((payload) => JSON.stringify({ time: "2020-12-01T09:00:00Z", topic: "sale", payload }));
      const expected = sales.map((payload, at) => `2020-12-01T09:00:00.00000000${store ? 0 : at}Z ${payload}\n`).join(
        "",
      );
      assert.equal(await publish(rows.join("\n")), expected);
      assert.equal(await publish(await succeed("events", "--json", bus)), expected);
    });
  }
}

Deno.test("JSON lines of other programs need a topic and a payload", async () => {
  using directory = temporaryDirectory();
  const stdin = '{"topic":"color","payload":"red"}\r\n{"payload_base64":"/w==","topic":"color","id":7}';
  const { code, stdout } = await ollie(["pub", "--json", "-v", directory.path], { stdin });
  assert.equal(code, 0);
  assert.deepEqual(
    stdout.trim().split("\n").map((id) => Deno.readFileSync(`${directory.path}/events/${id}`)),
    [new TextEncoder().encode("red"), Uint8Array.of(0xff)],
  );
});

Deno.test("JSON lines are published on a server, too", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/socket`, `${directory.path}/bus`);
  await using _server = running;
  const { code, stderr } = await ollie(["pub", "--json", address], { stdin: '{"topic":"color","payload":"red"}\n' });
  assert.deepEqual([code, stderr], [0, ""]);
  assert.equal((await readEvents(`${directory.path}/bus`)).length, 1);
});

Deno.test("ollie pub --json names a line that is not an event, and publishes those before it", async () => {
  using directory = temporaryDirectory();
  const good = '{"topic":"n","payload":1}\n';
  const expected = 'an event is {"topic": ..., "payload": ...}';
  for (
    const [line, reason] of [
      ["5", `this is not an object: ${expected}`],
      ['{"payload":1}', `the topic is missing: ${expected}`],
      ['{"topic":"n"}', "payload is missing; write any JSON value, or payload_base64 for bytes"],
      ['{"topic":"n","payload":1,"time":1}', "time takes a time such as 2026-12-01T08:00:00Z, not 1"],
      [
        '{"topic":"a.*","payload":1}',
        'the topic "a.*" is a filter, not a topic: no segment may be * or >, or end with :*',
      ],
    ]
  ) {
    const bus = `${directory.path}/${crypto.randomUUID()}`;
    const second = await callOllie(["pub", "--json", bus], { stdin: `${good}${line}\n${good}` });
    assert.deepEqual([second.code, second.stderr], [
      1,
      `ollie pub: line 2: ${reason}; the lines before it were published\n`,
    ]);
    assert.equal((await readEvents(bus)).length, 1);
  }
  const bus = `${directory.path}/bus`;
  const first = await callOllie(["pub", "--json", bus], { stdin: Uint8Array.of(0xff, 10) });
  assert.deepEqual([first.code, first.stderr], [
    1,
    "ollie pub: line 1: this is not UTF-8: convert it from its encoding, such as WINDOWS-1252 or UTF-16, with iconv " +
    "-f ENCODING -t UTF-8; put binary data into payload_base64; nothing was published\n",
  ]);
  assert(!exists(bus));
});
