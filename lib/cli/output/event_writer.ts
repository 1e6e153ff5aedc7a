/**
 * The formats in which `ollie sub` prints events.
 *
 * @module
 */
import { payloadPieces } from "../../backends/directory/event_files.ts";
import { printableBytes } from "../../encoding/printable.ts";
import type { BusEvent, EventHead } from "../../event/event.ts";
import { jsonOf } from "../../event/json.ts";
import { formatEventText } from "../../event/text.ts";
import { UsageError } from "../errors.ts";
import { listed, nearest } from "../options/args.ts";
import type { Output } from "./stdout.ts";

/** The formats that have a name. */
export const FORMATS = {
  raw: "the payload as it is; on a terminal without --format, control characters are escaped, and a newline is added",
  text: "the topic and the payload, on a line, for people: line breaks inside the payload are shown as \\n and \\r",
  json:
    "an object with id, time, topic and payload, on a line; payload_base64 is added if payload cannot hold each byte",
} as const;

const NEWLINE = 10;

/** Returns an event as bytes, in pieces. */
type Formatter = (event: BusEvent) => readonly Uint8Array[];

/** Writes events in one format. */
export interface EventWriter {
  /** Writes an event. If it was too long for memory, it has no payload, and is copied from its file. */
  write(event: BusEvent | EventHead): Promise<void>;
  /** Whether the writer can write an event that is too long for memory. */
  readonly takesAnyLength: boolean;
}

/** Options of {@linkcode eventWriter}. */
interface WriterOptions {
  /** The `--format`. */
  readonly format: string | undefined;
  /** Whether a NUL character ends each event. */
  readonly null: boolean;
  /** Whether a newline ends each payload without `--format`. It always does on a terminal. */
  readonly endsLines?: boolean;
  /** The path of the bus, if it is a directory. */
  readonly path: string | undefined;
}

/**
 * Makes a writer. It may load a module, so call it before the process drops its permissions.
 *
 * @param output where the events are written
 * @param options of the writer
 * @throws {UsageError} If there is no such format.
 */
export async function eventWriter(
  output: Output,
  { format, null: nul, endsLines, path }: WriterOptions,
): Promise<EventWriter> {
  // A terminal would obey control characters. Only `-f raw` asks for them.
  const isShown = Deno.stdout.isTerminal() && format !== "raw";
  const shown = isShown ? printableBytes : (bytes: Uint8Array) => bytes;
  const end = Uint8Array.of(nul ? 0 : NEWLINE);
  const isLine = format === undefined && (isShown || endsLines);
  const endAfter = (last: Uint8Array | undefined) => nul || (isLine && last?.at(-1) !== NEWLINE) ? [end] : [];
  const isRaw = format === undefined || format === "raw";
  const formatted: Formatter = isRaw
    ? ({ payload }) => [shown(payload), ...endAfter(payload)]
    : await formatterOf(format, { nul, end, shown });
  const directory = isRaw && !isShown ? path : undefined;
  return {
    takesAnyLength: directory !== undefined,
    async write(event) {
      if ("payload" in event) return await output.add(...formatted(event));
      if (directory === undefined) return;
      let last: Uint8Array | undefined;
      for (last of payloadPieces(directory, event.id)) await output.add(last);
      await output.add(...endAfter(last));
    },
  };
}

async function formatterOf(
  format: string,
  { nul, end, shown }: {
    readonly nul: boolean;
    readonly end: Uint8Array;
    readonly shown: (bytes: Uint8Array) => Uint8Array;
  },
): Promise<Formatter> {
  // Any text with a brace is a template.
  if (format.includes("{")) {
    const { parseTemplate }: typeof import("./event_template.ts") = await import(
      new URL("./event_template.ts", import.meta.url).href
    );
    const template = parseTemplate(format, "--format", nul);
    return (event) => nul || !template.hasEnd ? [...template.format(event, shown), end] : template.format(event, shown);
  }
  switch (format) {
    case "text":
      return (event) => [shown(formatEventText(event, nul ? "nul" : "line")), end];
    case "json":
      return (event) => [jsonOf(event), end];
    default:
      throw unknownFormat(format);
  }
}

function unknownFormat(format: string): UsageError {
  const names = Object.keys(FORMATS);
  const near = nearest(format, names);
  return new UsageError(
    `--format takes ${listed(names, "or")}, or a template such as '{time} {payload}', not ${JSON.stringify(format)}${
      near === undefined ? "" : `; did you mean ${near}?`
    }`,
  );
}
