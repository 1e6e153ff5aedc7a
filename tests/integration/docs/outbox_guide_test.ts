/** The service and the relay of docs/guides/outbox.md publish each order once, although they are killed. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { fileURLToPath } from "node:url";
import { until } from "../../support/deadline.ts";
import { Running, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { installLibrary } from "../packages/npm_project.ts";
import { bun, node } from "../runtimes.ts";
import { parseExamples } from "../../support/page.ts";

const CONFIG = fileURLToPath(new URL("../../../deno.json", import.meta.url));
const [{ code: SHOP }, { code: RELAY }] = parseExamples("docs/guides/outbox.md");
const HOUR_MS = 3_600_000;

/** Returns a program that kills itself before the first line that contains `text`. */
function killBefore(program: string, text: string): string {
  const line = program.split("\n").find((line) => line.includes(text)) ?? assert.fail(`the guide lacks ${text}`);
  return program.replace(line, `process.kill(process.pid, "SIGKILL");\n${line}`);
}

const COMMANDS = { Deno: [Deno.execPath(), "run", "-qA", "--config", CONFIG], Node: [node], Bun: [bun] };

for (const [runtime, command] of Object.entries(COMMANDS)) {
  Deno.test(`${runtime}: the outbox of the guide publishes each order once and in order`, (t) =>
    testOutbox(t, command));
}

async function testOutbox(t: Deno.TestContext, command: readonly string[]): Promise<void> {
  using directory = temporaryDirectory();
  const home = directory.path;
  if (command !== COMMANDS.Deno) await installLibrary(home);
  Deno.writeTextFileSync(`${home}/orders.ts`, SHOP);
  using db = new DatabaseSync(`${home}/shop.db`);
  db.exec("PRAGMA busy_timeout = 60000");
  const countPending = () => db.prepare("SELECT * FROM outbox").all().length;
  const readEvents = (format: string) => succeed("events", "-f", format, `sqlite:${home}/bus.db`);

  function start(program: string, wrapper: string[] = []): Running {
    const file = `${crypto.randomUUID()}.ts`;
    Deno.writeTextFileSync(`${home}/${file}`, program);
    return new Running(["env", "-C", home, ...wrapper, ...command, file]);
  }

  async function run(program: string, wrapper?: string[]): Promise<void> {
    await using running = start(program, wrapper);
    assert.doesNotMatch((await running.stderr.rest()).join("\n"), /error/i);
  }

  async function expectRelayedOrders(count: number): Promise<void> {
    await using _relay = start(RELAY);
    await until("an empty outbox", () => countPending() === 0);
    const orders = db.prepare("SELECT * FROM orders ORDER BY id").all();
    assert.equal(orders.length, count);
    assert.equal(await readEvents("text"), orders.map((order) => `order.new ${JSON.stringify(order)}\n`).join(""));
  }

  await t.step("when the relay dies after a publish, and is down for three days", async () => {
    await run(`${SHOP}placeOrder("lamp");`);
    await run(killBefore(RELAY, "DELETE"), ["faketime", "--exclude-monotonic", "-f", "-73h"]);
    assert(Date.parse((await readEvents("{time}")).trim()) < Date.now() - 72 * HOUR_MS);
    assert.equal(countPending(), 1);
    await expectRelayedOrders(1);
  });

  await t.step("when the service dies within its transaction", async () => {
    for (const text of ["INTO outbox", "COMMIT"]) await run(`${killBefore(SHOP, text)}placeOrder("lost");`);
    await expectRelayedOrders(1);
  });

  await t.step("when the relay is killed repeatedly at work", async () => {
    for (let kills = 0; kills < 5; kills++) {
      await run(`${SHOP}for (let i = 0; i < 200; i++) placeOrder("lamp");`);
      const pending = countPending();
      await using _relay = start(RELAY);
      await until("the relay's progress", () => countPending() < pending);
    }
    await expectRelayedOrders(1001);
  });
}
