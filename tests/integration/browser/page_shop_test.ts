/// <reference lib="dom" />
/** The dashboard of a shop with thousands of orders and some sensors, on a desktop and on a phone. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { logIn, startBrowser, Tabs } from "./browser.ts";
import { rowsAre, says } from "./page_parts.ts";

const SENSORS = ["north", "south"].map((side) => `warehouse.rotterdam.ground-floor.cold-room.${side}.temperature`);

const formatOrder = (number: number) => `{"order":"A-${10_000 + number}","customer":"ann","total":${number % 90}}`;

/** Returns the characters of each name that lie within their box. It runs in the page. */
function readVisibleNames(names: Element[]): string[] {
  return names.map((name) =>
    Array.from(name.children).flatMap((part) =>
      Array.from(part.textContent).filter((_, index) => {
        const range = new Range();
        range.setStart(part.firstChild!, index);
        range.setEnd(part.firstChild!, index + 1);
        return range.getBoundingClientRect().right <= part.getBoundingClientRect().right + 1;
      })
    ).join("")
  );
}

Deno.test("the dashboard of a shop", async (t) => {
  await using stack = new AsyncDisposableStack();
  const browser = stack.adopt(await startBrowser(), (browser) => browser.close());
  const bus = stack.use(new SqliteBus(`${stack.use(temporaryDirectory()).path}/bus.db`));
  const jobs = stack.use(bus.work("ship", "order.*", { retries: 0 }));
  await jobs.ready;
  await Promise.all(Array.from({ length: 5000 }, (_, number) => bus.publish("order.paid", formatOrder(number))));
  await bus.publish("order.secret", formatOrder(17));
  await bus.publish("order.paid", `${"x".repeat(100_000)} <b>fragile</b>`);
  await (await jobs.next()).value?.ack();
  await (await jobs.next()).value?.fail("no address");
  await bus.publish("report", "sales", { cron: "0 3 29 2 *" });
  for (const [index, value] of ["4.5", "-2\n", "unavailable", "3.25", "5.0"].entries()) {
    const time = formatEpochMs(Date.now() - (5 - index) * 60_000);
    for (const sensor of SENSORS) await bus.publish(sensor, value, { time });
  }
  const tokens = await Tokens.parse("s3cret ana all\nl1mited bob sub=order.paid work=ship");
  const hub = stack.use(await serveHub(bus, { port: 0, tokens }));
  const open = async (token: string, width: number) => {
    const page = await stack.use(await Tabs.of(browser, hub.url, width)).open();
    await logIn(page, token);
    return page;
  };
  const [desktop, phone] = [await open("s3cret", 1280), await open("s3cret", 360)];
  const search = async (text: string, rows: string[], page = desktop) => {
    await page.getByLabel("Search jobs").fill(text);
    await rowsAre(page, "#jobs li", ".state, .topic, .payload", rows);
  };

  await t.step("a phone shows the events in the top quarter of its screen", async () => {
    for (const panel of ["#groups-panel", "#scheduled-panel"]) await phone.locator(panel).waitFor();
    const { y } = (await phone.locator("#tail .event").first().boundingBox())!;
    assert(y <= 200, `the events begin at ${y}`);
  });

  await t.step("shortened names keep the part in which they differ", async () => {
    for (const page of [phone, desktop]) {
      for (const list of ["#topics", "#tail"]) {
        for (const sensor of SENSORS) {
          const names = page.locator(`${list} [title="${sensor}"]`);
          await names.first().waitFor();
          assert.match((await names.evaluateAll(readVisibleNames))[0], /(north|south)\.temperature$/);
        }
      }
    }
  });

  await t.step("a topic of numbers has a plot of its stored and live values", async () => {
    await desktop.locator("#topics").getByRole("button", { name: SENSORS[0] }).click();
    await says(desktop, "#values-note", /^4 values from -2 to 5, the highest at /);
    await bus.publish(SENSORS[0], "7.5");
    await says(desktop, "#value b", "7.5");
    await desktop.locator("#values .u-over").hover({ position: { x: 2, y: 20 } });
    await says(desktop, "#value b", "4.5");
    const hasLine = (canvas: HTMLCanvasElement) =>
      canvas.getContext("2d")!.getImageData(0, 0, canvas.width, canvas.height).data.join().includes("47,127,137,255");
    assert(await desktop.locator("#values canvas").evaluate(hasLine));
  });

  await t.step("a plot takes values that differ in their last bit", async () => {
    for (const values of [[0.3, 0.1 + 0.2], [999999999999998, 999999999999998.2]]) {
      const topic = `close.${values[0]}`;
      for (const value of values) await bus.publish(topic, String(value));
      await desktop.locator("#topics").getByRole("button", { name: topic }).click();
      await says(desktop, "#values-note", new RegExp(`^${RegExp.escape(`2 values from ${values.join(" to ")},`)}`));
    }
  });

  await t.step("a topic of other payloads has no plot", async () => {
    await desktop.locator("#topics").getByRole("button", { name: "order.paid" }).click();
    await desktop.locator("#tail").getByText("A-14999").waitFor();
    assert.equal(await desktop.locator("#values").count(), 0);
  });

  await t.step("each job's row shows its payload", async () => {
    await desktop.locator("#groups button").click();
    await search("", [`dead order.paid ${formatOrder(1)}`, `done order.paid ${formatOrder(0)}`]);
  });

  await t.step("a search finds one job among thousands, in any state", async () => {
    await search("a-10017", ["secret", "paid"].map((type) => `waiting order.${type} ${formatOrder(17)}`));
    await search("paid A-10000", [`done order.paid ${formatOrder(0)}`]);
    await search("fragile", [`waiting order.paid …${"x".repeat(16)} <b>fragile</b>`]);
    await search(".*", []);
    await says(desktop, "#jobs-note", "No job matches.");
  });

  await t.step("a search finds only the jobs that the token may read", async () => {
    const page = await open("l1mited", 360);
    await page.locator("#groups button").click();
    await search("A-10017", [`waiting order.paid ${formatOrder(17)}`], page);
    await says(page, "#jobs-note", /^The list has only the jobs among the topics that your token may read: order.paid/);
  });
});
