/// <reference lib="dom" />
/**
 * The dashboard while it receives 5,000 events a second: which frames a browser drops, by its own timeline, and how
 * much CPU time the longest one takes. The browser needs a new frame every 16.7 ms. It also drops frames when
 * other programs use the CPU. So an empty page receives the same events in turn with the dashboard.
 */
import type { Browser, Page } from "playwright-core";
import { OFFER } from "../../lib/protocols/hub/agreement.ts";
import { connected, startBrowser } from "../../tests/integration/browser/browser.ts";
import { OLLIE } from "../../tests/support/ollie.ts";
import { formatThousands, median, type Row } from "./measure.ts";
import { Server } from "./server.ts";

const ROUNDS = 5;
const ROUND_SECONDS = 5;
const EVENTS_PER_SECOND = 5000;
const TOPICS = 500;

/** Time between two frames, in milliseconds. */
const FRAME_MS = 1000 / 60;

/** Categories of the browser's timeline: frames that were drawn or dropped, and the work of each thread. */
const TRACE_CATEGORIES = ["-*", "disabled-by-default-devtools.timeline.frame", "benchmark", "toplevel"];

/** An entry of the timeline, as far as it is read here. Its times are in microseconds. */
interface TraceEvent {
  readonly name: string;
  /** The thread. */
  readonly tid: number;
  /** When the trace event began. */
  readonly ts: number;
  readonly dur?: number;
  /** The CPU time of the trace event. */
  readonly tdur?: number;
}

/** The main-thread tasks between one frame and the next. */
interface FrameWork {
  /** When the frame's work began and ended, in milliseconds. */
  readonly startedAt: number;
  readonly endedAt: number;
  /** CPU time in milliseconds. */
  readonly cpuMs: number;
}

/** The frames of some seconds. */
interface FrameStats {
  readonly drawn: number;
  readonly dropped: number;
  /** Number of dropped frames for which the page needed more CPU time than a frame lasts. */
  readonly slow: number;
  /** CPU time of the page for the longest one, in milliseconds. */
  readonly longest: number;
}

/** Runs the benchmark. */
export async function benchDashboard(): Promise<Row[]> {
  await using stack = new AsyncDisposableStack();
  const measureEmpty = await openPage(stack, "healthz", (page) => page.evaluate(discardEvents, OFFER));
  const measureDashboard = await openPage(stack, "", connected);
  const empty: FrameStats[] = [];
  const busy: FrameStats[] = [];
  // In turn, so that the load of the machine affects both.
  for (let round = 0; round < ROUNDS; round++) {
    empty.push(await measureEmpty());
    busy.push(await measureDashboard());
  }
  const longest = (rounds: readonly FrameStats[]) => median(rounds.map(({ longest }) => longest));
  return [
    {
      label: `drawn in time at ${formatThousands(EVENTS_PER_SECOND)} events a second`,
      unit: "% of frames",
      value: computeDrawnFraction(busy) * 100,
      baseline: ["empty page", computeDrawnFraction(empty) * 100],
    },
    { label: "dropped because the page was too slow", unit: "frames", value: sum(busy.map(({ slow }) => slow)) },
    {
      label: "longest CPU time for a frame",
      unit: "ms",
      value: longest(busy),
      baseline: ["empty page", longest(empty)],
    },
  ];
}

/**
 * Opens a page of a hub. The page has a browser of its own, so that the timeline has nothing else.
 *
 * @param stack receives the resources to close
 * @param waitUntilReceiving resolves when the page receives events
 * @returns a function that measures the frames of the page while it receives events
 */
async function openPage(
  stack: AsyncDisposableStack,
  path: string,
  waitUntilReceiving: (page: Page) => Promise<void>,
): Promise<() => Promise<FrameStats>> {
  const command = [...OLLIE, "hub", "--listen", "127.0.0.1:0"];
  const { port } = stack.use(await Server.start(command, "stderr"));
  const browser = await startBrowser();
  stack.defer(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  await page.goto(`http://127.0.0.1:${port}/${path}`);
  await waitUntilReceiving(page);
  const publisher = new WebSocket(`ws://127.0.0.1:${port}/`);
  stack.defer(() => publisher.close());
  await new Promise((resolve) => publisher.onopen = resolve);
  return () =>
    traceFrames(browser, page, async () => {
      await page.evaluate(animate, ROUND_SECONDS);
      await publish(publisher);
    });
}

/** Receives all events, and does nothing with them. */
function discardEvents(offer: string): void {
  const socket = new WebSocket(`ws://${location.host}/`);
  socket.onopen = () => {
    socket.send(offer);
    socket.send(JSON.stringify({ type: "__subscribe", payload: { topic: ">" } }));
  };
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
  const startedAt = performance.now();
  let sent = 0;
  for (
    let elapsedSeconds = 0;
    elapsedSeconds < ROUND_SECONDS;
    elapsedSeconds = (performance.now() - startedAt) / 1000
  ) {
    for (; sent < EVENTS_PER_SECOND * elapsedSeconds; sent++) {
      const payload = { order: sent, items: sent % 7, total: 17.5, text: "x".repeat(40) };
      publisher.send(JSON.stringify({ type: `item.${sent % TOPICS}`, id: "", payload }));
    }
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

/** Reads the browser's timeline of some work. */
async function traceFrames(browser: Browser, page: Page, work: () => Promise<void>): Promise<FrameStats> {
  await browser.startTracing(page, { categories: TRACE_CATEGORIES });
  await work();
  const timeline: { traceEvents: TraceEvent[] } = JSON.parse(new TextDecoder().decode(await browser.stopTracing()));
  const selectEvents = (name: string) => timeline.traceEvents.filter((entry) => entry.name === name);
  const frameWork = groupTasksByFrame(
    selectEvents("ThreadControllerImpl::RunTask"),
    selectEvents("ProxyMain::BeginMainFrame"),
  );
  const dropped = selectEvents("DroppedFrame").map(({ ts }) => ts / 1000);
  // The browser may also have to drop the frame after a long one.
  const isSlow = (at: number) =>
    frameWork.some(({ startedAt, endedAt, cpuMs }) => cpuMs > FRAME_MS && startedAt <= at && at <= endedAt + FRAME_MS);
  return {
    drawn: selectEvents("DrawFrame").length,
    dropped: dropped.length,
    slow: dropped.filter(isSlow).length,
    longest: Math.max(...frameWork.map(({ cpuMs }) => cpuMs)),
  };
}

/**
 * Returns the page's work for each frame.
 *
 * @param tasks tasks of all threads
 * @param frames the parts of these tasks that made a frame; all are on the page's thread
 */
function groupTasksByFrame(tasks: readonly TraceEvent[], frames: readonly TraceEvent[]): FrameWork[] {
  const frameWork: FrameWork[] = [];
  let cpuMs = 0;
  let startedAt = 0;
  const pageTasks = tasks.filter(({ tid }) => tid === frames[0].tid).sort((a, b) => a.ts - b.ts);
  for (const { ts, dur = 0, tdur = 0 } of pageTasks) {
    // The kernel's count of the CPU time is coarse, and can exceed the time that has passed.
    cpuMs += Math.min(dur, tdur) / 1000;
    if (!frames.some((frame) => frame.ts >= ts && frame.ts <= ts + dur)) continue;
    const endedAt = (ts + dur) / 1000;
    frameWork.push({ startedAt, endedAt, cpuMs });
    startedAt = endedAt;
    cpuMs = 0;
  }
  return frameWork;
}

function computeDrawnFraction(rounds: readonly FrameStats[]): number {
  const drawn = sum(rounds.map(({ drawn }) => drawn));
  return drawn / (drawn + sum(rounds.map(({ dropped }) => dropped)));
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
