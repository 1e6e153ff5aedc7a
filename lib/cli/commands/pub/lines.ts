/**
 * `ollie pub --lines` and `--json`: publishes an event for each line of standard input.
 *
 * @module
 */
import type { Bus, Published, Publisher } from "../../../core/bus/bus.ts";
import { publishEach, publishInOrder, type SeriesEvent } from "../../../core/bus/publish/batch.ts";
import { EventLineError, parseEventLine } from "../../../core/bus/publish/json_line.ts";
import { adaptTextMark } from "../../../core/event/event.ts";
import { TopicError } from "../../../core/event/topic.ts";
import { BusError, toErrorCode } from "../../../platform/errors/bus_error.ts";
import { CommandError } from "../../errors.ts";
import { readInputLineBatches } from "../../input.ts";

const utf8 = new TextDecoder("utf-8", { fatal: true });

/**
 * Publishes each line as it comes. Lines from one read share an fsync.
 *
 * @param parse returns the event of a line
 * @param report receives each result, with the payload
 * @throws {CommandError} If a line is not an event, or cannot be published. The message says which one, and what was
 * published.
 */
export async function publishLines(
  publisher: Publisher & Partial<Pick<Bus, "publishBatch">>,
  parse: (line: Uint8Array) => SeriesEvent,
  report: (published: Published, payload: Uint8Array | string) => Promise<void>,
): Promise<void> {
  const publishBatch = publisher.publishBatch?.bind(publisher) ?? publishEach.bind(undefined, publisher);
  let lineNumber = 1;
  for await (const lines of readInputLineBatches()) {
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
}

/** Says which lines were published besides the one that has failed. */
function describeOtherLines(failedLine: number, error: Error): string {
  const before = "the lines before it were published";
  if (toErrorCode(error) !== "unknown-outcome") return failedLine === 1 ? "nothing was published" : before;
  return `${failedLine === 1 ? "" : `${before}, and `}the next lines may be stored, too`;
}

/**
 * Returns the parser of `--json`. Each line of `ollie sub` has a time, which is left out if the bus cannot carry it.
 *
 * @param bus `undefined` for a directory
 */
export async function createJsonParser(bus: Bus | undefined): Promise<(line: Uint8Array) => SeriesEvent> {
  // Ping to get the capabilities. Ignore a failure, which publishing the first line reports.
  await bus?.ping().catch(() => {});
  if (bus === undefined || bus.capabilities.headers) return parseJsonLine;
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
function parseJsonLine(line: Uint8Array): SeriesEvent {
  let text: string;
  try {
    text = utf8.decode(line);
  } catch {
    throw new EventLineError("the line is not UTF-8: put other bytes into payload_base64");
  }
  return parseEventLine(text);
}
