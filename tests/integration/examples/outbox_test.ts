/** The service and the relay of examples/outbox publish each order once, despite kills and failures. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { fileURLToPath } from "node:url";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { openBus } from "../../../mod.ts";
import { until } from "../../support/deadline.ts";
import { Running, succeed } from "../../support/ollie.ts";
import { fillRest, smallDisk } from "../../support/small_disk.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { copyExample, installExample, readExampleFile, succeed as succeedInShell } from "../packages/npm_project.ts";
import { bun, node } from "../runtimes.ts";
import { createProjectDirectory } from "../../support/page.ts";

const CONFIG = fileURLToPath(new URL("../../../deno.json", import.meta.url));
const SHOP = readExampleFile("outbox/orders.ts");
const RELAY = readExampleFile("outbox/relay.ts");
const [, KEY_FOR_DAYS] = /`(keyForMs: .+?)`/.exec(RELAY) ?? assert.fail("the relay does not mention keyForMs");
const RELAY_FOR_DAYS = RELAY.replace("{ key: ", `{ ${KEY_FOR_DAYS}, key: `);
const HOUR_MS = 3_600_000;

/** Rows that no bus takes, with the errors for them. */
const BAD_ROWS = [
  { topic: "order..new", payload: "{}", error: /^TopicError: / },
  { topic: "order.new", payload: "{", error: /^SyntaxError: / },
  { topic: "order.new", payload: JSON.stringify("x".repeat(11 * 2 ** 20)), error: /^RefusedEventError: / },
];

/** Returns a program that kills itself before the first line that contains `text`. */
function killBefore(program: string, text: string): string {
  const line = program.split("\n").find((line) => line.includes(text)) ?? assert.fail(`the example lacks ${text}`);
  return program.replace(line, `process.kill(process.pid, "SIGKILL");\n${line}`);
}

const COMMANDS = { Deno: [Deno.execPath(), "run", "-qA", "--config", CONFIG], Node: [node], Bun: [bun] };

Deno.test("npm start of the outbox prints the event of one more order each time", async () => {
  using directory = temporaryDirectory();
  const home = await installExample("outbox", directory.path);
  for (const id of [1, 2]) {
    const output = await succeedInShell(home, "NODE_NO_WARNINGS=1 npm start --silent");
    assert.equal(output, `the relay has published {"id":${id},"item":"lamp"}\n`);
  }
});

for (const [runtime, command] of Object.entries(COMMANDS)) {
  Deno.test(`${runtime}: the outbox publishes each order once and in order`, (t) => testOutbox(t, command));
}

async function testOutbox(t: Deno.TestContext, command: readonly string[]): Promise<void> {
  using directory = temporaryDirectory();
  const isInstalled = command !== COMMANDS.Deno;
  const home = isInstalled ? await installExample("outbox", directory.path) : createProjectDirectory(directory.path);
  if (!isInstalled) copyExample("outbox", home);
  using db = new DatabaseSync(`${dirname(home)}/orders.db`);
  db.exec("PRAGMA busy_timeout = 60000");
  const countPending = () => db.prepare("SELECT seq FROM outbox WHERE error IS NULL").all().length;
  const readEvents = (format: string) => succeed("events", "-f", format, `sqlite:${dirname(home)}/order-events.db`);

  function start(program: string, wrapper: string[] = []): Running {
    const file = `${crypto.randomUUID()}.ts`;
    Deno.writeTextFileSync(`${home}/${file}`, program);
    return new Running(["env", "-C", home, ...wrapper, ...command, file]);
  }

  async function run(program: string, wrapper?: string[]): Promise<void> {
    await using running = start(program, wrapper);
    assert.doesNotMatch((await running.stderr.rest()).join("\n"), /error/i);
  }

  /** Runs a relay until no row is pending, and checks that the bus has each order once. Returns the relay's reports. */
  async function expectRelayedOrders(count: number, program = RELAY): Promise<string[]> {
    await using relay = start(program);
    let hasExited = false;
    relay.status.then(() => hasExited = true);
    await until("an empty outbox", () => hasExited || countPending() === 0);
    relay.signal("SIGKILL");
    const reports = await relay.stderr.rest();
    assert.equal(countPending(), 0, reports.join("\n"));
    const orders = db.prepare("SELECT * FROM orders ORDER BY id").all();
    assert.equal(orders.length, count);
    assert.equal(await readEvents("text"), orders.map((order) => `order.new ${JSON.stringify(order)}\n`).join(""));
    return reports;
  }

  await t.step("when a relay with lasting keys dies after a publish, and is down for three days", async () => {
    await run(`${SHOP}placeOrder("lamp");`);
    await run(killBefore(RELAY_FOR_DAYS, "DELETE"), ["faketime", "--exclude-monotonic", "-f", "-73h"]);
    assert(Date.parse((await readEvents("{time}")).trim()) < Date.now() - 72 * HOUR_MS);
    assert.equal(countPending(), 1);
    await expectRelayedOrders(1, RELAY_FOR_DAYS);
  });

  await t.step("when the relay dies after a publish", async () => {
    await run(`${SHOP}placeOrder("desk");`);
    await run(killBefore(RELAY, "DELETE"));
    assert.equal(countPending(), 1);
    await expectRelayedOrders(2);
  });

  await t.step("when the service dies within its transaction", async () => {
    for (const text of ["INTO outbox", "COMMIT"]) await run(`${killBefore(SHOP, text)}placeOrder("lost");`);
    await expectRelayedOrders(2);
  });

  await t.step("when bad rows come first, which the relay sets aside and reports", async () => {
    const insert = db.prepare("INSERT INTO outbox (topic, payload) VALUES (?, ?)");
    for (const { topic, payload } of BAD_ROWS) insert.run(topic, payload);
    await run(`${SHOP}placeOrder("chair");`);
    const reports = await expectRelayedOrders(3);
    const rows = db.prepare("SELECT seq, error FROM outbox ORDER BY seq").all();
    assert.equal(rows.length, BAD_ROWS.length);
    for (const [index, { seq, error }] of rows.entries()) {
      assert.match(`${error}`, BAD_ROWS[index].error);
      assert(reports.includes(`row ${seq} of the outbox is set aside: ${error}`), reports.join("\n"));
    }
  });

  await t.step("when the bus fails for a while, which sets no row aside", async () => {
    await run(`${SHOP}placeOrder("shelf");`);
    using disk = smallDisk("size=1m");
    fillRest(disk.path);
    await using served = await openBus(`sqlite:${dirname(home)}/order-events.db`);
    await using hub = await serveHub(served, {
      port: 0,
      tokens: await Tokens.parse("reader ann sub=>"),
    });
    const { host } = new URL(hub.url);
    const outages = [
      [RELAY, `sqlite:${disk.path}/bus.db`, /full|space/],
      [RELAY, `ws://:reader@${host}`, /may not publish/],
      [RELAY_FOR_DAYS, "mem:", /no lasting keys/],
    ] as const;
    for (const [program, address, error] of outages) {
      await using relay = start(program.replace("sqlite:../order-events.db", address));
      assert.match((await relay.stderr.rest()).join("\n"), error);
      assert.equal(countPending(), 1);
    }
    await expectRelayedOrders(4);
  });

  await t.step("when the relay is killed repeatedly at work", async () => {
    for (let kills = 0; kills < 5; kills++) {
      await run(`${SHOP}for (let i = 0; i < 200; i++) placeOrder("lamp");`);
      const pending = countPending();
      await using _relay = start(RELAY);
      await until("the relay's progress", () => countPending() < pending);
    }
    await expectRelayedOrders(1004);
  });
}
