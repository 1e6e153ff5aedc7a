/** The relay for PostgreSQL of examples/outbox publishes each committed order once, despite kills and crashes. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { openBus } from "../../../mod.ts";
import { until, within } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { installExample, readExampleFile } from "../packages/npm_project.ts";
import { bun, node } from "../runtimes.ts";
import { TestPostgres } from "./postgres.ts";

const TABLES = readExampleFile("outbox/pg_tables.sql");
const RELAY = readExampleFile("outbox/pg_relay.ts");

/** A service with two connections. It runs each line of its input as code, and then answers. */
const SERVICE = `
  import { createInterface } from "node:readline";
  import { Client } from "pg";
  import { placeOrder } from "./pg_orders.ts";
  const [db, other] = [new Client(), new Client()];
  await Promise.all([db.connect(), other.connect()]);
  for await (const line of createInterface(process.stdin)) {
    await eval(line);
    console.log("done");
  }`;

const KILL = `process.kill(process.pid, "SIGKILL");`;
const HANG = `console.log("hanging"); await new Promise(() => {});`;

/** Returns the relay with `code` before the first line that contains `text`. It runs only while a row is locked. */
function insertBefore(text: string, code: string): string {
  const line = RELAY.split("\n").find((line) => line.includes(text)) ?? assert.fail(`the example lacks ${text}`);
  return RELAY.replace(line, () => `if (rows.length > 0) { ${code} }\n${line}`);
}

Deno.test("the outbox for PostgreSQL publishes each committed order once", async (t) => {
  using directory = temporaryDirectory();
  const home = await installExample("outbox", directory.path);
  await using postgres = await TestPostgres.create();
  await postgres.query(TABLES);
  await using bus = await openBus<{ "order.new": [{ item: string }]; end: [] }>(
    `sqlite:${dirname(home)}/order-events.db`,
  );
  await using events = bus.subscribe(">", { from: "start" });
  await using service = start(SERVICE);

  function start(program: string, runtime = [node]): Running {
    const file = `${crypto.randomUUID()}.ts`;
    Deno.writeTextFileSync(`${home}/${file}`, program);
    return new Running(["env", "-C", home, ...postgres.variables, ...runtime, file]);
  }

  async function runInService(...lines: string[]): Promise<void> {
    for (const line of lines) {
      await service.write(`${line}\n`);
      assert.equal(await service.stdout.next() ?? await service.stderr.rest(), "done");
    }
  }

  const placeOrders = (...items: string[]) => runInService(...items.map((item) => `placeOrder(db, "${item}")`));
  const countPending = async () => (await postgres.query("SELECT seq FROM outbox WHERE error IS NULL")).length;

  /** Waits until only `pending` rows are left. Returns the items that the bus has stored since the last call. */
  async function takeItems(pending = 0): Promise<string[]> {
    await until(`an outbox with ${pending} rows`, async () => await countPending() <= pending);
    await bus.publish("end");
    const items = [];
    for (let order; (order = (await events.next()).value?.detail);) items.push(order.item);
    return items;
  }

  for (const [name, runtime] of Object.entries({ Deno: [Deno.execPath(), "run", "-A"], Bun: [bun] })) {
    await t.step(`in ${name}`, async () => {
      await placeOrders("lamp", "desk");
      await using _relay = start(RELAY, runtime);
      assert.deepEqual(await takeItems(), ["lamp", "desk"]);
    });
  }

  for (const text of ["bus.publish", "DELETE", "COMMIT"]) {
    await t.step(`when the relay is killed before its ${text}`, async () => {
      await placeOrders("lamp");
      await using killed = start(insertBefore(text, KILL));
      assert.equal((await within(killed.status, "the kill")).signal, "SIGKILL");
      assert.equal(await countPending(), 1);
      await using _relay = start(RELAY);
      assert.deepEqual(await takeItems(), ["lamp"]);
    });
  }

  await t.step("when two relays run at once, and are killed repeatedly", async () => {
    const items = Array.from({ length: 300 }, (_, index) => `lamp ${index}`);
    for (let first = 0; first < items.length; first += 100) {
      await placeOrders(...items.slice(first, first + 100));
      const pending = await countPending();
      await using _one = start(RELAY);
      await using _other = start(RELAY);
      await until("the relays' progress", async () => await countPending() < pending - 20);
    }
    await using _relay = start(RELAY);
    assert.deepEqual((await takeItems()).sort(), items.sort());
  });

  await t.step("out of order, when a relay passes the row that another has locked", async () => {
    await placeOrders("lamp", "desk");
    await using hanging = start(insertBefore("bus.publish", HANG));
    assert.equal(await hanging.stdout.next(), "hanging");
    await using _relay = start(RELAY);
    assert.deepEqual(await takeItems(1), ["desk"]);
    hanging.signal("SIGKILL");
    assert.deepEqual(await takeItems(), ["lamp"]);
  });

  await t.step("in order without SKIP LOCKED, when a suspended relay holds a row until its timeout", async () => {
    await placeOrders("lamp", "desk");
    const suspend = `console.log("suspending"); process.kill(process.pid, "SIGSTOP");`;
    await using suspended = start(insertBefore("bus.publish", suspend).replace("60_000", "1000"));
    await suspended.stdout.next();
    await using _relay = start(RELAY.replace(" SKIP LOCKED", ""));
    assert.deepEqual(await takeItems(), ["lamp", "desk"]);
  });

  for (const [ending, expected] of [["ROLLBACK", []], ["COMMIT", ["late"]]]) {
    await t.step(`when a transaction with a lower seq ends late with ${ending}`, async () => {
      await using _relay = start(RELAY);
      await runInService(`other.query("BEGIN")`, `placeOrder(other, "late")`);
      await placeOrders("desk");
      assert.deepEqual(await takeItems(), ["desk"]);
      await runInService(`other.query("${ending}")`);
      assert.deepEqual(await takeItems(), expected);
    });
  }

  await t.step("when bad rows come first, which the relay sets aside", async () => {
    await postgres.query(`INSERT INTO outbox (topic, payload)
      VALUES ('order..new', '{}'), ('order.new', '{'), ('order.new', to_json(repeat('x', 11 << 20))::text)`);
    await placeOrders("lamp");
    await using _relay = start(RELAY);
    assert.deepEqual(await takeItems(), ["lamp"]);
    const errors = await postgres.query("SELECT split_part(error, ':', 1) FROM outbox ORDER BY seq");
    assert.deepEqual(errors, ["TopicError", "SyntaxError", "RefusedEventError"]);
  });

  await t.step("when the bus fails, which sets no row aside", async () => {
    await placeOrders("lamp");
    await using failing = start(insertBefore("bus.publish", "await bus.close();"));
    assert.equal((await within(failing.status, "the relay's exit")).code, 1);
    await using _relay = start(RELAY);
    assert.deepEqual(await takeItems(), ["lamp"]);
  });

  // The service does not reconnect, so this step comes last.
  await t.step("when PostgreSQL crashes between a publish and its commit, which makes the relay exit", async () => {
    await placeOrders("lamp", "desk");
    await using hanging = start(insertBefore("COMMIT", HANG));
    assert.equal(await hanging.stdout.next(), "hanging");
    await postgres.crash();
    assert.equal((await within(hanging.status, "the relay's exit")).code, 1);
    await postgres.start();
    assert.equal(await countPending(), 2);
    await using _relay = start(RELAY);
    assert.deepEqual(await takeItems(), ["lamp", "desk"]);
  });
});
