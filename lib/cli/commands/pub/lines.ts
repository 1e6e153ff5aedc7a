/**
 * `ollie pub --lines` and `--json`: publishes an event for each line of standard input.
 *
 * @module
 */
import type { Published, Publisher, RawBus, RawPublishOptions } from "../../../core/bus/bus.ts";
import { publishEach, publishInOrder, type SeriesEvent } from "../../../core/bus/publish/batch.ts";
import { decodeEventLines, EventLineError, isBlankLine, parseEventLine } from "../../../core/bus/publish/json_line.ts";
import { adaptTextMark, type EventHeaders } from "../../../core/event/event.ts";
import { MAX_PAYLOAD_BYTES } from "../../../core/event/limits.ts";
import { TopicError } from "../../../core/event/topic.ts";
import { BusError, toErrorCode } from "../../../platform/errors/bus_error.ts";
import { CommandError } from "../../errors.ts";
import { InputTooLongError, readInputLineBatches } from "../../input.ts";
import { logLine } from "../../output/failure.ts";
import { exitProcess, onSignal, toSignalStatus } from "../../signals.ts";
import { createCopyTest, createTimeShifter } from "./equal_lines.ts";

/** Maximum bytes of a line of `--json`. An export may have a payload twice: with escapes of 6 bytes, and in base64. */
const MAX_JSON_LINE_BYTES = 8 * MAX_PAYLOAD_BYTES;

/** The errors that concern one line. */
const LINE_ERRORS = [EventLineError, TopicError, BusError, InputTooLongError];

/** With `--lines`, each line is a payload, and these are the other parts of its event. A line of `--json` has its own. */
interface LineOptions {
  readonly values: { readonly lines: boolean; readonly verbose: boolean };
  readonly topic: string;
  readonly headers: EventHeaders | undefined;
  readonly maxPayloadBytes: number;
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
  report: (published: Published) => Promise<void>,
): Promise<void> {
  const parse = await createLineParser(options, bus);
  const publishBatch = bus?.publishBatch.bind(bus) ?? publishEach.bind(undefined, publisher);
  const { values } = options;
  let lastReadLine = 0;
  let publishedCount = 0;
  /** The numbers of the lines without an acknowledgement, the first one last. */
  let pendingLines: number[] = [];
  const getNextLine = () => pendingLines.at(-1) ?? lastReadLine + 1;
  // With --verbose, the ids show which lines are published, and a blocked write of one would keep a listener waiting.
  using _signals = values.verbose ? undefined : reportLinesAtSignal(() => [getNextLine(), lastReadLine]);
  try {
    for await (const lines of readInputLineBatches(values.lines ? options.maxPayloadBytes : MAX_JSON_LINE_BYTES)) {
      const numbered = lines.map((line) => ({ line, number: ++lastReadLine }))
        .filter(({ line }) => values.lines || !isBlankLine(line));
      pendingLines = numbered.map(({ number }) => number).reverse();
      const events = numbered.values().map(({ line, number }) => {
        if (number === 1) refuseUtf16(line);
        return parse(line);
      });
      for await (const published of publishInOrder({ publishBatch }, events)) {
        pendingLines.pop();
        publishedCount++;
        await report(published);
      }
    }
  } catch (error) {
    if (!(error instanceof Error && LINE_ERRORS.some((kind) => error instanceof kind))) throw error;
    throw new CommandError(`line ${getNextLine()}: ${error.message}; ${describeOtherLines(publishedCount, error)}`, {
      cause: error,
    });
  }
  // The publisher may still hold the last events.
  await publisher.close();
}

/** Refuses the byte order mark of UTF-16, whose newlines have two bytes: each further line would be garbled. */
function refuseUtf16([first, second]: Uint8Array): void {
  if ((first === 0xff && second === 0xfe) || (first === 0xfe && second === 0xff)) {
    throw new EventLineError("the input is UTF-16: convert it, as iconv -f UTF-16 -t UTF-8 does");
  }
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
function describeOtherLines(publishedCount: number, error: Error): string {
  const before = "the lines before it were published";
  if (toErrorCode(error) !== "unknown-outcome") return publishedCount === 0 ? "nothing was published" : before;
  return `${publishedCount === 0 ? "" : `${before}, and `}some of the lines after it may be stored, too`;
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
  const parseCopy = (line: Uint8Array) => parseEventLine(decodeEventLines(line), { isCopy });
  if (bus === undefined || bus.capabilities.backdating) return parseCopy;
  const shiftTime = createTimeShifter();
  if (bus.capabilities.headers) return (line) => shiftTime(parseCopy(line));
  // Each line of `ollie sub` has a time, which this bus cannot carry.
  return (line) => {
    const event = parseEventLine(decodeEventLines(line));
    return { ...event, ...adaptTextMark(event, bus.capabilities), time: undefined };
  };
}
