/**
 * The formats in which `ollie sub` prints events.
 *
 * @module
 */
import type { RawBus } from "../../core/bus/bus.ts";
import type { EventHead, RawEvent } from "../../core/event/event.ts";
import { encodeEventJson } from "../../core/event/json.ts";
import { formatEventText } from "../../core/event/text.ts";
import { toPrintableBytes } from "../../platform/encoding/printable.ts";
import { UsageError } from "../errors.ts";
import { importModule } from "../modules.ts";
import { findClosestMatch } from "../../platform/encoding/spelling.ts";
import { formatList } from "../options/args.ts";
import type { BufferedStdout } from "./stdout.ts";

/** The formats that have a name. */
export const FORMATS = {
  raw: "the payload as it is, with no newline added, and with no control character escaped on a terminal",
  text: "the topic and the payload, on a line, for people: line breaks inside the payload are shown as \\n and \\r",
  json:
    "an object with id, time, topic and payload, on a line; payload_base64 is added if payload cannot hold each byte",
} as const;

const NEWLINE = 10;

/** Returns an event as bytes, in pieces. */
type Formatter = (event: RawEvent) => readonly Uint8Array[];

/** Writes events in one format. */
export interface EventWriter {
  /** Writes an event. If it was too long for memory, it has no payload, and is copied from its file. */
  write(event: RawEvent | EventHead): Promise<void>;
  /** Whether the writer can write an event that is too long for memory. */
  readonly supportsOversized: boolean;
}

/** Options of {@linkcode createEventWriter}. */
export interface WriterOptions {
  /** The value of `--format`. */
  readonly format: string | undefined;
  /** Whether a NUL character ends each event. */
  readonly null: boolean;
  /** Whether to add a missing final newline to each payload if `--format` is not given. Implied on a terminal. */
  readonly endsLines?: boolean;
}

/**
 * Makes a writer. It may load a module, so call it before the process drops its permissions.
 *
 * @throws {UsageError} If there is no such format.
 */
export async function createEventWriter(
  output: BufferedStdout,
  bus: RawBus,
  { format, null: nul, endsLines }: WriterOptions,
): Promise<EventWriter> {
  // A terminal would obey control characters. Only `-f raw` asks for them.
  const escapesControls = Deno.stdout.isTerminal() && format !== "raw";
  const sanitize = escapesControls ? toPrintableBytes : (bytes: Uint8Array) => bytes;
  const terminator = Uint8Array.of(nul ? 0 : NEWLINE);
  const ensuresNewline = format === undefined && (escapesControls || endsLines);
  const getTerminator = (lastChunk: Uint8Array | undefined) =>
    nul || (ensuresNewline && lastChunk?.at(-1) !== NEWLINE) ? [terminator] : [];
  const isRaw = format === undefined || format === "raw";
  const formatEvent: Formatter = isRaw
    ? ({ payload }) => [sanitize(payload), ...getTerminator(payload)]
    : await createFormatter(format, { nul, terminator, sanitize });
  const readChunks = isRaw && !escapesControls ? bus.readPayloadChunks?.bind(bus) : undefined;
  return {
    supportsOversized: readChunks !== undefined,
    async write(event) {
      if ("payload" in event) return await output.add(...formatEvent(event));
      if (readChunks === undefined) return;
      let lastChunk: Uint8Array | undefined;
      for (lastChunk of readChunks(event.id)) await output.add(lastChunk);
      await output.add(...getTerminator(lastChunk));
    },
  };
}

async function createFormatter(
  format: string,
  { nul, terminator, sanitize }: {
    readonly nul: boolean;
    readonly terminator: Uint8Array;
    readonly sanitize: (bytes: Uint8Array) => Uint8Array;
  },
): Promise<Formatter> {
  // Any text with a brace is a template.
  if (format.includes("{")) {
    const { parseTemplate }: typeof import("./event_template.ts") = await importModule(
      new URL("./event_template.ts", import.meta.url),
    );
    const template = parseTemplate(format, "--format", nul);
    return (event) =>
      nul || !template.hasTerminator
        ? [...template.format(event, sanitize), terminator]
        : template.format(event, sanitize);
  }
  switch (format) {
    case "text":
      return (event) => [sanitize(formatEventText(event, nul ? "nul" : "line")), terminator];
    case "json":
      return (event) => [encodeEventJson(event), terminator];
    default:
      throw createUnknownFormatError(format);
  }
}

function createUnknownFormatError(format: string): UsageError {
  const names = Object.keys(FORMATS);
  const suggestion = findClosestMatch(format, names);
  return new UsageError(
    `--format takes ${formatList(names, "or")}, or a template such as '{time} {payload}', ` +
      `not ${JSON.stringify(format)}${suggestion === undefined ? "" : `; did you mean ${suggestion}?`}`,
  );
}
