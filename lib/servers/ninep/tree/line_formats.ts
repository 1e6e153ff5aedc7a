/**
 * The lines of `pub` and `pub.json`. A line without a newline is published at clunk, whose error Linux drops. So each
 * format also checks the start of a line, and the write fails as soon as no continuation can make it an event.
 *
 * @module
 */
import type { RawBus } from "../../../core/bus/bus.ts";
import type { Capabilities } from "../../../core/bus/capabilities.ts";
import type { SeriesEvent } from "../../../core/bus/publish/batch.ts";
import { decodeEventLines, EventLineError, isBlankLine, parseEventLine } from "../../../core/bus/publish/json_line.ts";
import { limitProducer } from "../../../core/bus/publish/options.ts";
import { adaptTextMark } from "../../../core/event/event.ts";
import { MAX_PAYLOAD_BYTES } from "../../../core/event/limits.ts";
import { measurePayload, validatePayload } from "../../../core/event/payload.ts";
import { checkTopic } from "../../../core/event/topic.ts";
import { formatPublicError } from "../../../platform/errors/public_error.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { REFUSED_PREFIX } from "../../../protocols/ninep/bus_error.ts";
import { Errno, NinepError } from "../../../protocols/ninep/error.ts";
import { decodeClientText } from "../../../protocols/ninep/server_error.ts";

/** The format of the lines of a file. Its functions throw the error for the client. */
export interface LineFormat {
  /** Parses and checks a complete line. Returns `undefined` for a line that the format skips. */
  parse(line: Uint8Array): SeriesEvent | undefined;
  /** Creates the check of one incomplete line. After each write, the check receives all bytes of the line so far. */
  createStartCheck(): (start: Uint8Array) => void;
}

const [SPACE, QUOTE, BACKSLASH, OPEN_BRACE, CLOSE_BRACE, CARRIAGE_RETURN] = new TextEncoder().encode(' "\\{}\r');

/** The lines of `pub`: the topic, a space and the payload. */
export const TEXT_LINES: LineFormat = {
  parse: parseTextLine,
  createStartCheck: () => (start) =>
    void (start.includes(SPACE) || start.at(-1) === CARRIAGE_RETURN ? parseTextLine(start) : checkTopicStart(start)),
};

function parseTextLine(bytes: Uint8Array): SeriesEvent {
  const line = bytes.at(-1) === CARRIAGE_RETURN ? bytes.subarray(0, -1) : bytes;
  const space = line.indexOf(SPACE);
  const end = space < 0 ? line.length : space;
  return checkEvent({ topic: decodeClientText(line.subarray(0, end), "the topic"), payload: line.subarray(end + 1) });
}

/** Refuses bytes with which no topic begins. */
function checkTopicStart(bytes: Uint8Array): void {
  // The last character may be incomplete.
  const start = tryOrUndefined(() => new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: true })) ??
    decodeClientText(bytes, "the topic");
  try {
    // One more letter mends each topic that is only unfinished, such as `a.` or `a.*`.
    checkTopic(`${start}x`);
  } catch {
    checkTopic(start);
  }
}

/** Returns the format of `pub.json` for a bus. */
export function createJsonLines(bus: Pick<RawBus, "capabilities">): LineFormat {
  const parse = (line: Uint8Array) => isBlankLine(line) ? undefined : checkEvent(parseJsonLine(line, bus.capabilities));
  return { parse, createStartCheck: () => createJsonStartCheck(parse) };
}

/**
 * Creates a check that parses a line once its object has ended, or if it does not begin with an object. It scans each
 * byte once, since a line of 16 MiB may come in thousands of writes.
 */
function createJsonStartCheck(parse: LineFormat["parse"]): (start: Uint8Array) => void {
  let index = 0;
  let depth = 0;
  let isInString = false;
  return (start) => {
    for (; index < start.length; index++) {
      const byte = start[index];
      if (isInString) {
        if (byte === BACKSLASH) index++;
        else if (byte === QUOTE) isInString = false;
      } else if (byte === OPEN_BRACE) {
        depth++;
      } else if (depth === 0) {
        // Skip white space, and the bytes of a byte order mark.
        if (byte > SPACE && byte < 0x80) parse(start);
      } else if (byte === QUOTE) {
        isInString = true;
      } else if (byte === CLOSE_BRACE && --depth === 0) {
        parse(start);
      }
    }
  };
}

/**
 * Parses a line into an event for a bus with these capabilities.
 *
 * @param line JSON in UTF-8
 * @throws {NinepError} If the line is not an event, or too complex.
 */
export function parseJsonLine(line: Uint8Array, capabilities: Capabilities): SeriesEvent {
  try {
    const event = parseEventLine(decodeEventLines(line));
    return {
      ...event,
      ...adaptTextMark(event, capabilities),
      producer: limitProducer(event.topic, event, capabilities),
    };
  } catch (error) {
    throw error instanceof EventLineError ? new NinepError(error.message, Errno.EINVAL) : error;
  }
}

/** Returns an event, unless each bus would refuse its topic or the length of its payload. */
function checkEvent(event: SeriesEvent): SeriesEvent {
  const { topic, payload } = event;
  checkTopic(topic);
  const bytes = measurePayload(payload);
  try {
    if (bytes > MAX_PAYLOAD_BYTES) validatePayload(topic, payload);
  } catch (error) {
    throw new NinepError(`${REFUSED_PREFIX}${formatPublicError(error)}`, Errno.EFBIG, { cause: error });
  }
  return event;
}
