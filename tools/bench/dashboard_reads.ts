/// <reference lib="dom" />
/** The dashboard's reads of stored events: a search, a plot, and the first page of a large bus. */
import type { Browser } from "playwright-core";
import { SqliteBus } from "../../lib/backends/mod.ts";
import { formatEpochMs } from "../../lib/platform/time/clock.ts";
import { startBrowser } from "../../tests/integration/browser/browser.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { execute, formatThousands, measureMs, type Row, runInterleaved } from "./measure.ts";
import { readPreciseCpuMs } from "./process.ts";
import { startOllie } from "./server.ts";

const ROUNDS = 3;
const VALUE_COUNTS = [3000, 300_000];
const LARGE_BUS_EVENTS = 1_000_000;
const LARGE_BUS_TOPICS = 500;

/** One reading in a hundred has this value. */
const SPIKE = "999";

/** Runs the benchmark. */
export async function benchDashboardReads(scratch: string): Promise<Row[]> {
  await using browser = await startBrowser();
  const rows: Row[] = [];
  for (const count of VALUE_COUNTS) {
    await using hub = await startHub(await buildBus(`${scratch}/${count}.db`, count, 1));
    const address = `127.0.0.1:${hub.port}`;
    const views = [
      ["search", `search=${SPIKE}`, `1 topic and ${formatThousands(count / 100)} events match`],
      ["plot", "topic=sensor.0", `${formatThousands(count)} events match`],
    ];
    for (const [name, hash, text] of views) {
      const [value, baseline] = await runInterleaved(
        ROUNDS,
        () => measureView(browser, `http://${address}`, hash, text),
        () => measureMs(() => execute([...OLLIE, "events", `ws://${address}`])),
      );
      const label = `${name} ${formatThousands(count)} values`;
      rows.push({ label, unit: "ms", value, baseline: ["`ollie events` at the hub", baseline] });
    }
  }
  const large = await buildBus(`${scratch}/large.db`, LARGE_BUS_EVENTS, LARGE_BUS_TOPICS);
  const [value] = await runInterleaved(ROUNDS, () => measureOpening(browser, large));
  return [...rows, {
    label: `open it on ${formatThousands(LARGE_BUS_EVENTS)} events: the hub's CPU`,
    unit: "ms",
    value,
  }];
}

/** Creates a SQLite bus with one reading for each second up to now, and returns its path. */
async function buildBus(path: string, count: number, topics: number): Promise<string> {
  await using bus = new SqliteBus(path, { sync: false });
  const pending: Promise<unknown>[] = [];
  const start = Date.now() - count * 1000;
  for (let i = 0; i < count; i++) {
    const value = i % 100 === 0 ? SPIKE : (20 + Math.sin(i / 500)).toFixed(2);
    pending.push(bus.publish(`sensor.${i % topics}`, value, { time: formatEpochMs(start + i * 1000) }));
    if (pending.length === 1000) await Promise.all(pending.splice(0));
  }
  await Promise.all(pending);
  return path;
}

function startHub(path: string): ReturnType<typeof startOllie> {
  return startOllie("hub", "--listen", "127.0.0.1:0", `sqlite:${path}`);
}

/** Opens the page, and waits until it has read its first events and topics. */
async function openPage(browser: Browser, url: string) {
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  await page.goto(url);
  await page.locator("#topics-note", { hasText: /^[\d,]+$/ }).waitFor();
  await page.locator("#chart-note", { hasText: /left out|Drag/ }).waitFor();
  return page;
}

/** Returns the time from the choice of a view until its count is exact. It presses the button for all events at once. */
async function measureView(browser: Browser, url: string, hash: string, text: string) {
  await using page = await openPage(browser, url);
  return await measureMs(async () => {
    await page.evaluate((hash) => location.hash = hash, hash);
    await page.waitForFunction((text) => {
      const button = document.querySelector<HTMLElement>("#search-all");
      if (button?.textContent?.startsWith("Search")) button.click();
      return document.querySelector("#search-count")?.textContent === text;
    }, text);
  });
}

/** Returns the CPU time of a new hub for its first page, in milliseconds. */
async function measureOpening(browser: Browser, path: string): Promise<number> {
  await using hub = await startHub(path);
  const before = readPreciseCpuMs(hub.pid);
  await using _page = await openPage(browser, `http://127.0.0.1:${hub.port}`);
  return readPreciseCpuMs(hub.pid) - before;
}
