/**
 * `ollie pub --lines` and `--json`: publishes an event for each line of standard input.
 *
 * @module
 */
import type { Published, Publisher, RawBus, RawPublishOptions } from "../../../core/bus/bus.ts";
import { publishEach, publishInOrder, type SeriesEvent } from "../../../core/bus/publish/batch.ts";
import { type CopyTest, EventLineError, parseEventLine } from "../../../core/bus/publish/json_line.ts";
import { adaptTextMark, type EventHeaders } from "../../../core/event/event.ts";
import { TopicError } from "../../../core/event/topic.ts";
import { tryDecodeText } from "../../../platform/encoding/bytes.ts";
import { BusError, toErrorCode } from "../../../platform/errors/bus_error.ts";
import { CommandError } from "../../errors.ts";
import { readInputLineBatches } from "../../input.ts";
import { logLine } from "../../output/failure.ts";
import { exitProcess, onSignal, toSignalStatus } from "../../signals.ts";
import { createCopyTest, createTimeShifter } from "./equal_lines.ts";

/** With `--lines`, each line is a payload, and these are the other parts of its event. A line of `--json` has its own. */
interface LineOptions {
  readonly values: { readonly lines: boolean; readonly verbose: boolean };
  readonly topic: string;
  readonly headers: EventHeaders | undefined;
  readonly getTiming: (() => RawPublishOptions) | undefined;
}

/**
 * Publishes each line as it comes. Lines from one read share an fsync.
 *
 * @throws {CommandError} If a line is not an event, or cannot be published. The message says which one, and what was
 * published.
 */
export async function publishLines(
  options: LineOptions,
  { publisher, bus }: { readonly publisher: Publisher; readonly bus?: RawBus },
  report: (published: Published, payload: Uint8Array | string) => Promise<void>,
): Promise<void> {
  const parse = await createLineParser(options, bus);
  const publishBatch = bus?.publishBatch.bind(bus) ?? publishEach.bind(undefined, publisher);
  let lineNumber = 1;
  let lastReadLine = 0;
  // With --verbose, the ids show which lines are published, and a blocked write of one would keep a listener waiting.
  using _signals = options.values.verbose ? undefined : reportLinesAtSignal(() => [lineNumber, lastReadLine]);
  for await (const lines of readInputLineBatches()) {
    lastReadLine += lines.length;
    const payloads: (Uint8Array | string)[] = [];
    const events = lines.values().map((line) => {
      const event = parse(line);
      payloads.push(event.payload);
      return event;
    });
    const firstLineNumber = lineNumber;
    try {
      for await (const published of publishInOrder({ publishBatch }, events)) {
        await report(published, payloads[lineNumber++ - firstLineNumber]);
      }
    } catch (error) {
      if (!(error instanceof EventLineError || error instanceof TopicError || error instanceof BusError)) throw error;
      throw new CommandError(`line ${lineNumber}: ${error.message}; ${describeOtherLines(lineNumber, error)}`, {
        cause: error,
      });
    }
  }
  // The publisher may still hold the last events.
  await publisher.close();
}

/**
 * Lets SIGINT and SIGTERM end the process as usual, but first reports the lines that it drops.
 *
 * @param getPendingLines returns the numbers of the first line without an acknowledgement, and of the last line read
 */
function reportLinesAtSignal(getPendingLines: () => readonly [first: number, last: number]): Disposable {
  const listeners = new DisposableStack();
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    listeners.use(onSignal(signal, () => {
      const [first, last] = getPendingLines();
      const lines = first === last ? `line ${first}` : `lines ${first} to ${last}`;
      if (first <= last) {
        logLine("ollie pub", `stopped by ${signal}: ${lines} may not be published`, { level: "error" });
      }
      exitProcess(toSignalStatus(signal));
    }));
  }
  return listeners;
}

/** Says which lines were published besides the one that has failed. */
function describeOtherLines(failedLine: number, error: Error): string {
  const before = "the lines before it were published";
  if (toErrorCode(error) !== "unknown-outcome") return failedLine === 1 ? "nothing was published" : before;
  return `${failedLine === 1 ? "" : `${before}, and `}some of the lines after it may be stored, too`;
}

/** Returns the function that turns a line into an event. */
async function createLineParser(
  { values, topic, headers, getTiming }: LineOptions,
  bus: RawBus | undefined,
): Promise<(line: Uint8Array) => SeriesEvent> {
  if (values.lines) return (payload) => ({ topic, payload, headers, ...getTiming?.() });
  // Ping to get the capabilities. Ignore a failure, which publishing the first line reports.
  await bus?.ping().catch(() => {});
  const isCopy = createCopyTest();
  if (bus === undefined || bus.capabilities.backdating) return (line) => parseJsonLine(line, isCopy);
  const shiftTime = createTimeShifter();
  if (bus.capabilities.headers) return (line) => shiftTime(parseJsonLine(line, isCopy));
  // Each line of `ollie sub` has a time, which this bus cannot carry.
  return (line) => {
    const event = parseJsonLine(line);
    return { ...event, ...adaptTextMark(event, bus.capabilities), time: undefined };
  };
}

/**
 * Parses a line of `--json`.
 *
 * @throws {EventLineError} If it is not an event.
 */
function parseJsonLine(line: Uint8Array, isCopy?: CopyTest): SeriesEvent {
  const text = tryDecodeText(line);
  if (text === undefined) throw new EventLineError("the line is not UTF-8: put a binary payload into payload_base64");
  return parseEventLine(text, isCopy);
}
