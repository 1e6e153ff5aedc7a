/**
 * `ollie pub --lines` and `--json`: publishes an event for each line of standard input.
 *
 * @module
 */
import type { Published, Publisher, RawBus, RawPublishOptions } from "../../../core/bus/bus.ts";
import { MAX_BATCH_SIZE, publishEach, publishInOrder, type SeriesEvent } from "../../../core/bus/publish/batch.ts";
import {
  decodeEventLines,
  EventLineError,
  isBlankLine,
  parseEventLine,
  removeHistory,
} from "../../../core/bus/publish/json_line.ts";
import { ensureOrigin } from "../../../core/bus/publish/origin.ts";
import { adaptTextMark, type EventHeaders } from "../../../core/event/event.ts";
import { MAX_PAYLOAD_BYTES } from "../../../core/event/limits.ts";
import { TopicError } from "../../../core/event/topic.ts";
import { BusError, RefusedEventError, toErrorCode } from "../../../platform/errors/bus_error.ts";
import { CommandError } from "../../errors.ts";
import { InputTooLongError, readInputLineBatches, requireWholeLine } from "../../input.ts";
import { logLine } from "../../output/failure.ts";
import { exitProcess, onSignal, toSignalStatus } from "../../signals.ts";

/** Maximum bytes of a line of `--json`. An export may have a payload twice: with escapes of 6 bytes, and in base64. */
const MAX_JSON_LINE_BYTES = 8 * MAX_PAYLOAD_BYTES;

/** The errors that concern one line. */
const LINE_ERRORS = [EventLineError, TopicError, BusError, InputTooLongError];

/** Prints the warnings about a published event, and with `--verbose` the answer to an event or to another line. */
export type Reporter = (result: Published | Error | "blank") => Promise<void>;

/** With `--lines`, each line is a payload, and these are the other parts of its event. A line of `--json` has its own. */
interface LineOptions {
  readonly values: { readonly lines: boolean; readonly verbose: boolean; readonly "keep-going": boolean };
  readonly topic: string;
  readonly headers: EventHeaders | undefined;
  readonly maxPayloadBytes: number;
  readonly getTiming: (() => RawPublishOptions) | undefined;
}

/**
 * Publishes each line as it comes. Lines from one read share an fsync.
 *
 * @throws {CommandError} If a line is not an event, or cannot be published. The message says which one, and what was
 * published. With `--keep-going`, it logs each bad line instead, and throws at the end.
 */
export async function publishLines(
  options: LineOptions,
  { publisher, bus }: { readonly publisher: Publisher; readonly bus?: RawBus },
  report: Reporter,
): Promise<void> {
  const { values } = options;
  const maxBytes = values.lines ? options.maxPayloadBytes : MAX_JSON_LINE_BYTES;
  const parseWholeLine = await createLineParser(options, bus);
  const parse = (line: Uint8Array) => parseWholeLine(requireWholeLine(line, maxBytes));
  const publishBatch = bus?.publishBatch.bind(bus) ?? publishEach.bind(undefined, publisher);
  let lastReadLine = 0;
  let publishedCount = 0;
  let badCount = 0;
  let duplicateCount = 0;
  /** The numbers of the lines without an acknowledgement, the first one last. */
  let pendingLines: number[] = [];
  const getNextLine = () => pendingLines.at(-1) ?? lastReadLine + 1;
  let lastAnsweredLine = 0;
  const answerBlankLines = async () => {
    for (; lastAnsweredLine + 1 < getNextLine(); lastAnsweredLine++) await report("blank");
  };
  // With --verbose, the ids show which lines are published, and a blocked write of one would keep a listener waiting.
  using _signals = values.verbose ? undefined : reportLinesAtSignal(() => [getNextLine(), lastReadLine]);
  try {
    for await (const lines of readInputLineBatches(maxBytes)) {
      const numbered = lines.map((line) => ({ line, number: ++lastReadLine }))
        .filter(({ line }) => values.lines || line.length > maxBytes || !isBlankLine(line));
      pendingLines = numbered.map(({ number }) => number).reverse();
      if (numbered[0]?.number === 1) refuseUtf16(numbered[0].line);
      const texts = numbered.map(({ line }) => line);
      const results = values["keep-going"]
        ? publishGoodLines({ publishBatch }, texts, parse)
        : publishInOrder({ publishBatch }, texts.values().map((line) => parse(line)));
      for await (const result of results) {
        if (values.verbose) await answerBlankLines();
        const number = lastAnsweredLine = pendingLines.pop() ?? 0;
        if (result instanceof Error) {
          badCount++;
          logLine("ollie pub", `line ${number}: ${result.message}`, { level: "error" });
        } else {
          publishedCount++;
          // Each row of a repeated import is a duplicate, so only the total follows the first.
          if (result.duplicate && (++duplicateCount === 1 || values.verbose)) {
            logLine(
              "ollie pub",
              `line ${number}: not published again: ${result.id} has the same topic and key, or time and id`,
            );
          }
        }
        await report(result);
      }
      if (values.verbose) await answerBlankLines();
    }
  } catch (error) {
    if (!(error instanceof Error && LINE_ERRORS.some((kind) => error instanceof kind))) throw error;
    const others = describeOtherLines(publishedCount, badCount, error);
    throw new CommandError(`line ${getNextLine()}: ${error.message}; ${others}`, { cause: error });
  }
  // The publisher may still hold the last events.
  await publisher.close();
  if (duplicateCount > 1 && !values.verbose) {
    logLine("ollie pub", `not published again: ${duplicateCount} lines in all; --verbose names each`);
  }
  if (badCount > 0) {
    throw new CommandError(
      `cannot publish ${badCount} of ${
        badCount + publishedCount
      } lines; correct the lines above, and publish only those again`,
    );
  }
}

/**
 * Publishes lines in order, and yields the result of each, or the error of a bad one.
 *
 * @throws {BusError} If the bus fails. No later line is published then.
 */
async function* publishGoodLines(
  publisher: Pick<RawBus, "publishBatch">,
  lines: readonly Uint8Array[],
  parse: (line: Uint8Array) => SeriesEvent,
): AsyncGenerator<Published | Error> {
  const parsed = lines.map((line) => {
    try {
      return parse(line);
    } catch (error) {
      return requireBadLine(error);
    }
  });
  for (let next = 0, count = MAX_BATCH_SIZE; next < parsed.length;) {
    const part = parsed.slice(next, next + count);
    const results = publishInOrder(publisher, part.flatMap((event) => event instanceof Error ? [] : [event]));
    count *= 2;
    for (const event of part) {
      const result = event instanceof Error ? event : await results.next().then(({ value }) => value, requireBadLine);
      next++;
      yield result;
      if (result instanceof Error && result !== event) {
        // The bus skips the rest of a batch after a refusal. Start small, or many refusals would each cost a batch.
        count = 1;
        break;
      }
    }
  }
}

/** Returns an error that is the fault of its line, and throws any other. */
function requireBadLine(error: unknown): Error {
  if (error instanceof EventLineError || error instanceof TopicError || error instanceof InputTooLongError) {
    return error;
  }
  if (error instanceof RefusedEventError || (error instanceof BusError && error.code === "invalid")) return error;
  throw error;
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
function describeOtherLines(publishedCount: number, badCount: number, error: Error): string {
  const before = `the ${badCount > 0 ? "other " : ""}lines before it were published`;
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
  const defaults = getTiming?.();
  return (line) => {
    const event = parseEventLine(decodeEventLines(line), defaults);
    if (bus === undefined || bus.capabilities.backdating) return ensureOrigin(event);
    if (bus.capabilities.headers) return event;
    const undated = removeHistory(event);
    return { ...undated, ...adaptTextMark(undated, bus.capabilities) };
  };
}
