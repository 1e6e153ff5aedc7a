/// <reference lib="dom" />
/**
 * The dashboard while it receives 5,000 events a second: which frames a browser drops, by its own timeline, and how
 * much processor time the longest one takes. The browser needs a new frame every 16.7 ms. It also drops frames when
 * other programs use the processor. So an empty page receives the same events in turn with the dashboard.
 */
import type { Browser, Page } from "playwright-core";
import { connected, startBrowser } from "../../tests/integration/browser/browser.ts";
import { CLI, median, type Row, RUN, thousands } from "./measure.ts";
import { Server } from "./server.ts";

const ROUNDS = 5;
const SECONDS = 5;
const RATE = 5000;
const TOPICS = 500;

/** Time between two frames, in milliseconds. */
const FRAME_MS = 1000 / 60;

/** Categories of the browser's timeline: frames that were drawn or dropped, and the work of each thread. */
const CATEGORIES = ["-*", "disabled-by-default-devtools.timeline.frame", "benchmark", "toplevel"];

/** An entry of the timeline, as far as it is read here. Its times are in microseconds. */
interface Entry {
  readonly name: string;
  /** The thread. */
  readonly tid: number;
  /** When it began. */
  readonly ts: number;
  readonly dur?: number;
  /** Its processor time. */
  readonly tdur?: number;
}

/** The main-thread tasks between one frame and the next. */
interface Work {
  /** When it began and ended, in milliseconds. */
  readonly began: number;
  readonly ended: number;
  /** Processor time in milliseconds. */
  readonly took: number;
}

/** The frames of some seconds. */
interface Frames {
  readonly drawn: number;
  readonly dropped: number;
  /** Number of dropped frames for which the page needed more processor time than a frame lasts. */
  readonly slow: number;
  /** Processor time of the page for the longest one, in milliseconds. */
  readonly longest: number;
}

/** Runs the benchmark. */
export async function dashboard(): Promise<Row[]> {
  await using stack = new AsyncDisposableStack();
  const measureEmpty = await openPage(stack, "healthz", (page) => page.evaluate(receive));
  const measureDashboard = await openPage(stack, "", connected);
  const empty: Frames[] = [];
  const busy: Frames[] = [];
  // In turn, so that the load of the machine affects both.
  for (let round = 0; round < ROUNDS; round++) {
    empty.push(await measureEmpty());
    busy.push(await measureDashboard());
  }
  const longest = (rounds: readonly Frames[]) => median(rounds.map(({ longest }) => longest));
  return [
    {
      what: `drawn in time at ${thousands(RATE)} events a second`,
      unit: "% of frames",
      value: shareOfDrawn(busy) * 100,
      against: ["empty page", shareOfDrawn(empty) * 100],
    },
    { what: "dropped because the page was too slow", unit: "frames", value: sum(busy.map(({ slow }) => slow)) },
    { what: "longest CPU time for a frame", unit: "ms", value: longest(busy), against: ["empty page", longest(empty)] },
  ];
}

/**
 * Opens a page of a hub. The page has a browser of its own, so that the timeline has nothing else.
 *
 * @param stack closes all
 * @param path of the page
 * @param begin resolves when the page receives events
 * @returns measures the frames of the page while it receives events
 */
async function openPage(
  stack: AsyncDisposableStack,
  path: string,
  begin: (page: Page) => Promise<void>,
): Promise<() => Promise<Frames>> {
  const command = [...RUN, "--allow-net", CLI, "hub", "--listen", "127.0.0.1:0"];
  const { port } = stack.use(await Server.start(command, "stderr"));
  const browser = await startBrowser();
  stack.defer(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  await page.goto(`http://127.0.0.1:${port}/${path}`);
  await begin(page);
  const publisher = new WebSocket(`ws://127.0.0.1:${port}/`);
  stack.defer(() => publisher.close());
  await new Promise((resolve) => publisher.onopen = resolve);
  return () =>
    framesDuring(browser, page, async () => {
      await page.evaluate(animate, SECONDS);
      await publish(publisher);
    });
}

/** Receives all events, and does nothing with them. */
function receive(): void {
  const socket = new WebSocket(`ws://${location.host}/`, "ollie.batch.v1");
  socket.onopen = () => socket.send(JSON.stringify({ type: "__subscribe", payload: { topic: ">" } }));
}

/** Changes something in every frame for some seconds. Otherwise, a browser draws none. */
function animate(seconds: number): void {
  const dot = document.createElement("i");
  Object.assign(dot.style, { position: "fixed", top: "0", width: "1px", height: "1px", background: "gray" });
  document.body.append(dot);
  const end = performance.now() + seconds * 1000;
  let frame = 0;
  const move = () => {
    dot.style.left = `${frame++ % 9}px`;
    if (performance.now() < end) requestAnimationFrame(move);
    else dot.remove();
  };
  move();
}

/** Publishes events for some seconds. */
async function publish(publisher: WebSocket): Promise<void> {
  const began = performance.now();
  let sent = 0;
  for (let passed = 0; passed < SECONDS; passed = (performance.now() - began) / 1000) {
    for (; sent < RATE * passed; sent++) {
      const payload = { order: sent, items: sent % 7, total: 17.5, text: "x".repeat(40) };
      publisher.send(JSON.stringify({ type: `item.${sent % TOPICS}`, id: "", payload }));
    }
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

/** Reads the browser's timeline of some work. */
async function framesDuring(browser: Browser, page: Page, work: () => Promise<void>): Promise<Frames> {
  await browser.startTracing(page, { categories: CATEGORIES });
  await work();
  const timeline: { traceEvents: Entry[] } = JSON.parse(new TextDecoder().decode(await browser.stopTracing()));
  const named = (name: string) => timeline.traceEvents.filter((entry) => entry.name === name);
  const works = worksOf(named("ThreadControllerImpl::RunTask"), named("ProxyMain::BeginMainFrame"));
  const dropped = named("DroppedFrame").map(({ ts }) => ts / 1000);
  // The browser may also have to drop the frame after a long one.
  const isSlow = (at: number) =>
    works.some(({ began, ended, took }) => took > FRAME_MS && began <= at && at <= ended + FRAME_MS);
  return {
    drawn: named("DrawFrame").length,
    dropped: dropped.length,
    slow: dropped.filter(isSlow).length,
    longest: Math.max(...works.map(({ took }) => took)),
  };
}

/**
 * Returns the page's work for each frame.
 *
 * @param tasks tasks of all threads
 * @param frames the parts of these tasks that made a frame; all are on the page's thread
 */
function worksOf(tasks: readonly Entry[], frames: readonly Entry[]): Work[] {
  const works: Work[] = [];
  let took = 0;
  let began = 0;
  const own = tasks.filter(({ tid }) => tid === frames[0].tid).sort((a, b) => a.ts - b.ts);
  for (const { ts, dur = 0, tdur = 0 } of own) {
    // The kernel's count of the processor time is coarse, and can exceed the time that has passed.
    took += Math.min(dur, tdur) / 1000;
    if (!frames.some((frame) => frame.ts >= ts && frame.ts <= ts + dur)) continue;
    const ended = (ts + dur) / 1000;
    works.push({ began, ended, took });
    began = ended;
    took = 0;
  }
  return works;
}

function shareOfDrawn(rounds: readonly Frames[]): number {
  const drawn = sum(rounds.map(({ drawn }) => drawn));
  return drawn / (drawn + sum(rounds.map(({ dropped }) => dropped)));
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
