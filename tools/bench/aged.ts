/// <reference lib="dom" />
/** The CPU time of everyday operations on a year-old SQLite bus whose topics carry ids, against that on a new bus. */
import type { Browser } from "playwright-core";
import { SqliteBus } from "../../lib/backends/mod.ts";
import { formatEpochMs } from "../../lib/platform/time/clock.ts";
import { startBrowser } from "../../tests/integration/browser/browser.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { sleep } from "./interrupt.ts";
import { execute, type Row, runInterleaved } from "./measure.ts";
import { requirePrograms } from "./peers.ts";
import { readPreciseCpuMs } from "./process.ts";
import { startOllie } from "./server.ts";

const ROUNDS = 3;
const OLD_EVENTS = 700_000;
const NEW_EVENTS = 1000;
const EVENTS_PER_STEP = 20;
const PUBLISHED_DAYS = 420;
const KEPT_DAYS = 360;
const DAY_MS = 86_400_000;
const PAYLOAD = "x".repeat(120);

/** Runs an operation on the bus in a file, and returns its CPU time in milliseconds. */
type Operation = (path: string) => Promise<number>;

/** Builds both buses, and runs each operation on them in turn. */
export async function benchAged(scratch: string): Promise<Row[]> {
  requirePrograms("time", "chromium");
  const [oldBus, newBus] = [`${scratch}/old.db`, `${scratch}/new.db`];
  await buildBus(oldBus, OLD_EVENTS);
  await buildBus(newBus, NEW_EVENTS);
  await using browser = await startBrowser();
  const operations: Record<string, Operation> = {
    "open the dashboard": onHub(({ url }) => openDashboard(browser, url)),
    "`ollie stat`": asCommand("stat"),
    "`ollie topics -e` for one session": asCommand("topics", "-e", "session.abc.>"),
    "first job of a new group, quiet type": onHub(({ url }) =>
      request(`${url}/work/g${createId()}?filter=import.done:*&format=json`, "POST")
    ),
    "resume `*.*.status`, 100 events behind": onHub(({ url, recentId }) =>
      request(`${url}/sub/*.*.status?after=${encodeURIComponent(recentId)}&until=now`)
    ),
    "`ollie prune --keep-latest`, nothing to remove": asCommand("prune", "--older-than", "999d", "--keep-latest"),
  };
  const rows: Row[] = [];
  for (const [label, measure] of Object.entries(operations)) {
    const [value, baseline] = await runInterleaved(ROUNDS, () => measure(oldBus), () => measure(newBus));
    rows.push({ label, unit: "ms", value, baseline: ["new bus", baseline] });
  }
  return rows;
}

function createId(): string {
  return crypto.randomUUID().slice(-12);
}

/** Publishes one session and one order in each step, and prunes the oldest. The step in the middle has the id `abc`. */
export async function buildBus(path: string, events: number): Promise<void> {
  await using bus = new SqliteBus(path, { sync: false });
  const [now, steps] = [Date.now(), events / EVENTS_PER_STEP];
  const customers = Array.from({ length: steps / 3 }, createId);
  const pending: Promise<unknown>[] = [];
  for (let step = 0; step < steps; step++) {
    let timeMs = now - Math.floor(PUBLISHED_DAYS * DAY_MS * (1 - step / steps));
    const add = (topic: string, count = 1, headers?: Record<string, string>) => {
      while (count-- > 0) pending.push(bus.publish(topic, PAYLOAD, { time: formatEpochMs(timeMs++), headers }));
    };
    const id = step === steps / 2 ? "abc" : createId();
    for (const name of ["agent.1.state", "agent.2.state", "message"]) add(`session.${id}.${name}`, 3);
    for (const type of ["placed", "paid", "shipped"]) add(`order.${type}:${id}`);
    add(`customer.updated:${customers[step % customers.length]}`, 1, { retain: "true" });
    add(`metrics.host${step % 5}`, 7);
    if (step % (steps / 25) === 0) add(`device.${id}.status`, 1, { retain: "true" });
    const imports = id === "abc" ? 20 + steps / 20 : 0;
    for (let i = 0; i < imports; i++) add(`import.done:${createId()}`);
    if (pending.length >= 250) await Promise.all(pending.splice(0));
  }
  await Promise.all(pending);
  await bus.prune({ keep: Math.round(events * KEPT_DAYS / PUBLISHED_DAYS) });
}

/** Measures a command, with its start. */
function asCommand(...args: readonly string[]): Operation {
  return async (path) => {
    await execute(["time", "--format=%U %S", `--output=${path}.time`, ...OLLIE, ...args, `sqlite:${path}`]);
    const [user, system] = Deno.readTextFileSync(`${path}.time`).split(" ").map(Number);
    return (user + system) * 1000;
  };
}

/** Measures a hub while it serves a client. Each round starts a new hub, so that no cache has the answer. */
function onHub(run: (hub: { url: string; recentId: string }) => Promise<unknown>): Operation {
  return async (path) => {
    await using hub = await startOllie("hub", "--no-sync", "--listen", "127.0.0.1:0", `sqlite:${path}`);
    const url = `http://127.0.0.1:${hub.port}`;
    const recentId: string = JSON.parse(await request(`${url}/history/>?limit=100`)).events[0].id;
    const before = readPreciseCpuMs(hub.pid);
    await run({ url, recentId });
    return readPreciseCpuMs(hub.pid) - before;
  };
}

async function request(url: string, method = "GET"): Promise<string> {
  const response = await fetch(url, { method, headers: { accept: "application/x-ndjson, */*" } });
  if (!response.ok) throw new Error(`cannot ${method} ${url}: ${await response.text()}`);
  return await response.text();
}

/** Waits until the page has read the stored events. Each read has its own WebSocket; only the live one stays open. */
async function openDashboard(browser: Browser, url: string): Promise<void> {
  await using page = await browser.newPage();
  let [opened, closed] = [0, 0];
  page.on("websocket", (socket) => {
    opened++;
    socket.on("close", () => closed++);
  });
  await page.goto(url);
  while (closed === 0 || opened - closed > 1) await sleep(100);
}
