/**
 * `ollie pub --json`: publishes events from standard input, one as JSON on each line.
 *
 * @module
 */
import { BusError } from "../../../bus/errors.ts";
import { type EventLine, EventLineError, parseEventLine } from "../../../bus/event/line.ts";
import { TopicError } from "../../../bus/event/topic.ts";
import { CommandError } from "../../errors.ts";
import { inputLines } from "../../input.ts";

/**
 * Publishes each event before the next line is read.
 *
 * @param publish publishes one event
 * @throws {CommandError} If a line is not an event, or cannot be published. The message says which one, and what was
 * published.
 */
export async function publishEventLines(publish: (event: EventLine) => Promise<void>): Promise<void> {
  const utf8 = new TextDecoder("utf-8", { fatal: true });
  let number = 0;
  for await (const line of inputLines()) {
    number++;
    try {
      await publish(parseEventLine(textOf(line, utf8)));
    } catch (error) {
      if (!(error instanceof EventLineError || error instanceof TopicError || error instanceof BusError)) throw error;
      const before = number === 1 ? "nothing was published" : "the lines before it were published";
      throw new CommandError(`line ${number}: ${error.message}; ${before}`, { cause: error });
    }
  }
}

function textOf(line: Uint8Array, utf8: TextDecoder): string {
  try {
    return utf8.decode(line);
  } catch {
    throw new EventLineError("the line is not UTF-8: put other bytes into payload_base64");
  }
}
