/** `--key-for`, and the same field on each way to a bus. */
import assert from "node:assert/strict";
import { openBus } from "../../../mod.ts";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { ServedDirectory } from "../../servers/hub/served_directory.ts";
import { serve } from "../../servers/ninep/transcript.ts";
import { callOllie } from "../../support/shared_process.ts";
import { pruneDirectory } from "../../support/prune.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const DAY_MS = 86_400_000;

/** Whether the key `k` of a topic still counts after some days. If not, this publishes it anew. */
async function isKnownAfter(days: number, address: string, topic: string): Promise<boolean> {
  const now = Date.now.bind(Date);
  using _later = replaceMethod(Date, "now", () => now() + days * DAY_MS);
  await using bus = await openRawBus(address);
  return (await bus.publish(topic, "", { key: "k" })).duplicate === true;
}

async function assertLasts30Days(address: string, ...topics: string[]): Promise<void> {
  for (const topic of topics) assert.equal(await isKnownAfter(29, address, topic), true, topic);
  for (const topic of topics) assert.equal(await isKnownAfter(31, address, topic), false, topic);
}

async function succeed(args: string[], stdin?: string): Promise<void> {
  const { code, stderr } = await callOllie(args, { stdin });
  assert.equal(code, 0, stderr);
}

const LASTING = ["--key", "k", "--key-for", "30d", "-d", "1"];

Deno.test("a key lasts for its time through each interface", async () => {
  await using served = await ServedDirectory.start();
  await using ninep = serve(served.bus);
  const addresses = { files: served.path, hub: served.url.replace("http", "ws"), ninep: `unix:${ninep.path}` };
  for (const [name, address] of Object.entries(addresses)) {
    await succeed(["pub", ...LASTING, address, `${name}.pub`]);
    await succeed(["pub", "--json", address], `{"topic":"${name}.line","payload":1,"key":"k","key_for":"30d"}`);
    await using bus = await openBus(address);
    await bus.publish(`${name}.library`, 1, { key: "k", keyForMs: 30 * DAY_MS });
    await assertLasts30Days(served.path, `${name}.pub`, `${name}.line`, `${name}.library`);
  }
  const post = async (path: string, headers: Record<string, string>, body: string) => {
    const response = await fetch(`${served.url}${path}?key_for=30d`, { method: "POST", headers, body });
    assert(response.ok, await response.text());
  };
  await post("/pub/query", { "idempotency-key": "k" }, "1");
  await assertLasts30Days(served.path, "query");
  const lines = '{"topic":"batch","payload":1,"key":"k"}';
  await post("/pub", { "content-type": "application/x-ndjson" }, lines);
  await assertLasts30Days(served.path, "batch");
});

Deno.test("a lasting key survives a prune and a move to SQLite", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/bus`, `sqlite:${directory.path}/bus.db`];
  {
    await using bus = await openRawBus(from);
    await bus.publish("moved", "", { key: "k", keyForMs: 30 * DAY_MS });
  }
  assert.equal((await pruneDirectory(from, { keep: 0 })).events, 1);
  await succeed(["move", from, to]);
  await succeed(["pub", ...LASTING, to, "new"]);
  await assertLasts30Days(to, "moved", "new");
});

Deno.test("pub --json --key-for applies to each line without a time of its own", async () => {
  using directory = temporaryDirectory();
  const lines = [
    { topic: "default", key: "k" },
    { topic: "own", key: "k", key_for: "1h" },
  ].map((fields) => JSON.stringify({ ...fields, payload: 1 }));
  await succeed(["pub", "--json", "--key-for", "30d", directory.path], lines.join("\n"));
  assert.equal(await isKnownAfter(1, directory.path, "own"), false);
  await assertLasts30Days(directory.path, "default");
});

Deno.test("pub --json --key-for refuses a line without a key, which each run would publish again", async () => {
  using directory = temporaryDirectory();
  const stdin = '{"topic":"row","payload":1}';
  const { code, stderr } = await callOllie(["pub", "--json", "--key-for", "30d", directory.path], { stdin });
  assert.notEqual(code, 0);
  assert.match(stderr, /line 1.*key/);
});

Deno.test("pub applies --key-for to an event with --at", async () => {
  await using served = await ServedDirectory.start();
  await succeed(["pub", ...LASTING, "--at", "2020-01-01", served.path, "overdue"]);
  const { now } = Date;
  using _clock = replaceMethod(Date, "now", () => now() + 29 * DAY_MS);
  const repeat = await served.bus.publish("overdue", "", { key: "k", due: "2020-01-01" });
  assert.equal(repeat.duplicate, true);
});

Deno.test("pub refuses --key-for without a key, with --cron, and beyond its maximum", async () => {
  using directory = temporaryDirectory();
  for (
    const [args, reason] of [
      [["--key-for", "1d"], /--key-for needs --key/],
      [["--key", "k", "--key-for", "1d", "--cron", "@daily"], /lasts as long as the schedule/],
      [["--key", "k", "--key-for", "366d"], /from 1 ms to 365 days/],
    ] as const
  ) {
    const { code, stderr } = await callOllie(["pub", ...args, "-d", "1", directory.path]);
    assert.equal(code, 2);
    assert.match(stderr, reason);
  }
});
