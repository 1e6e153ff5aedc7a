/**
 * `ollie pub`: publishes standard input, each of its lines, or a text. Modules that few publishers need are loaded on
 * request.
 *
 * @module
 */
import { DirectoryPublisher } from "../../../backends/directory/publish/publisher.ts";
import type { Published, Publisher, PublishOptions } from "../../../core/bus/bus.ts";
import type { EventHeaders } from "../../../core/event/event.ts";
import type { RETAIN_HEADER } from "../../../core/event/headers.ts";
import { MAX_PAYLOAD_BYTES } from "../../../core/event/limits.ts";
import { checkTopic } from "../../../core/event/topic.ts";
import { writeAllSync } from "../../../platform/encoding/bytes.ts";
import { errorReason } from "../../../platform/runtime/errors.ts";
import { CommandError, UsageError } from "../../errors.ts";
import { readInput } from "../../input.ts";
import { importModule } from "../../modules.ts";
import { HELP_OPTION, JSON_OPTION } from "../../options/args.ts";
import {
  BUS_VARIABLE,
  looksLikeBus,
  parseBusArgs,
  parseBusOperand,
  quoteShellWord,
  resolveBus,
} from "../../options/bus.ts";
import type { Command, OptionValues } from "../../options/command.ts";
import { parseTraceparent, readOptionalEnv } from "../../options/environment.ts";
import { NO_SYNC_OPTION, parseSync } from "../../options/sync.ts";
import { dropPermissionsExcept } from "../../sandbox/permissions.ts";
import { confineIfExposed, listWrittenFiles } from "../../sandbox/written_files.ts";

const options = {
  topic: { short: "t", value: "TOPIC", help: "publish under TOPIC; with it, BUS can be left out" },
  data: { short: "d", value: "TEXT", help: "publish TEXT instead of standard input" },
  lines: { short: "l", help: "publish each line of standard input; each as it comes, without its newline" },
  format: {
    short: "f",
    value: "FORMAT",
    words: { raw: "the payload", json: "an event on each line, as ollie events -f json prints them" },
    help: "read raw, or events as lines of json (default: raw)",
  },
  ...JSON_OPTION,
  header: {
    value: "NAME=VALUE",
    many: true,
    help: "add a header, such as content-type=image/png; repeat it for several",
  },
  retain: { short: "r", help: "keep the event as the state of its topic; new MQTT subscribers receive it" },
  priority: { value: "N", help: "run its job before those with a lower N; from -100 to 100 (default: 0)" },
  id: {
    value: "KEY",
    help: "publish once per TOPIC and KEY in two minutes, or with --in, --at or --cron replace the waiting event",
  },
  in: { value: "DURATION", help: "publish later, after DURATION, such as 10m or 2h" },
  at: { value: "TIME", help: "publish at TIME, such as 2026-12-24T18:00 (local)" },
  cron: { value: "EXPRESSION", help: "publish at each time of EXPRESSION, such as '0 3 * * *' for 3:00 each day" },
  tz: { value: "ZONE", help: "read the times of --cron in ZONE, such as Europe/Berlin (default: your time zone)" },
  ttl: {
    value: "DURATION",
    help: "expire DURATION after the event is due; it is then not delivered, and its waiting jobs end",
  },
  ...NO_SYNC_OPTION,
  verbose: { short: "v", help: "print each event's id" },
  ...HELP_OPTION,
} as const;

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "pub",
  operands: [{ value: "BUS", optional: true }, { value: "TOPIC", optional: true }],
  description: `Read standard input to its end and publish it as one event. In a directory or a database, the event
survives a power cut once ollie has exited with 0.

BUS is a directory, a database or another address (default: $OLLIE_BUS, or . if that is a bus). A missing directory is
made if it is written as a path, such as /tmp/a or ./a. TOPIC is made of segments joined by dots, such as
session.abc123.state (default: event).

With --retain, the event gets the header retain=true. The bus keeps the last such event of each topic, even when it
removes old events. An empty one clears the topic. \`ollie events --retained\` prints them.

With --in or --at, the event waits on the bus. To list or cancel such events, run \`ollie later\`. The event is
published while any ollie subscribes to the bus or serves it, or when ollie tick runs. NATS publishes it itself.

With --cron, the event recurs in the same way until you cancel it. EXPRESSION is MINUTE HOUR DAY MONTH WEEKDAY, as in a
crontab. Repeating the command adds no second event.

With --json, each line names its topic, as {"topic": "color", "payload": "red"} does. At a line that is not an event,
ollie stops and names it. The lines before it are published.

OpenTelemetry sets $TRACEPARENT. If it is set, the event gets it as the header traceparent, unless --header names
another one.

With --json, events that ollie has printed with -f json keep their topic, headers and payload. A directory or a database
also keeps their time. It does not store an event again that it already has, even if a hub or a 9P server is in front of
it.`,
  options,
  examples: [
    ["echo red | ollie pub /tmp/a color", "publish an event"],
    ["ollie pub -d up /tmp/a host.web1.state", "publish a text, without a newline"],
    ["tail -f access.log | ollie pub -l /tmp/a web.access", "publish each line as it is written"],
    ["ollie pub --header content-type=image/png /tmp/a photo < photo.png", "add the type of the payload"],
    ["ollie pub --retain -d 21.5 /tmp/a home.kitchen", "publish a state that MQTT clients get when they subscribe"],
    ["ollie pub --id order-17 /tmp/a order < order.json", "publish once, even if this is repeated"],
    ["ollie pub --in 10m -d 'tea is ready' /tmp/a reminder", "publish in ten minutes"],
    ["ollie pub --in 1m --id dog -d down /tmp/a alarm", "raise an alarm unless this is repeated within a minute"],
    ["ollie pub --cron '0 3 * * *' --id nightly -d all /tmp/a backup", "publish at 3:00 each day"],
    ["ollie events -f json /tmp/a | ollie pub --json /tmp/b", "copy all events, with their times"],
    ["ollie pub -v /tmp/a order < order.json", "publish a file, and print its id"],
  ],
};

/**
 * Runs `ollie pub`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const { values, backendFlags, operands } = await parseBusArgs(options, args);
  if (values.cron !== undefined && !values.cron.includes(" ") && operands.length > 2) {
    throw new UsageError("--cron takes one argument; put the expression in quotes, as in --cron '0 3 * * *'");
  }
  checkConflicts(values, operands);
  const explicit = [...values.header];
  // To import the constant would load the rules of all headers.
  if (values.retain) explicit.push("retain=true" satisfies `${typeof RETAIN_HEADER}=true`);
  if (values.priority !== undefined) explicit.push(await formatPriorityHeader(values.priority));
  // The trace of this process would not be that of a recurring event.
  const rawHeaders = values.json ? undefined : parseHeaders(explicit, values.cron === undefined);
  const address = parseTargetAddress("ollie pub", operands, values);
  const topic = operands[1] ?? values.topic ?? "event";
  checkTopic(topic);
  const headers = rawHeaders && (await (await loadOptional()).loadHeaders()).normalizeHeaders(topic, rawHeaders);
  const publishesMany = values.json || values.lines;
  const sync = !values["no-sync"];
  const needsBus = publishesMany || values.cron !== undefined || Object.keys(backendFlags).length > 0;
  const resolved = address.startsWith("sqlite:") && !needsBus
    ? undefined
    : await resolveBus(address, backendFlags, { isOneShot: !publishesMany, publishesMany, sync, creates: true });
  if (resolved !== undefined) parseSync(values, resolved);
  else await confineIfExposed(listWrittenFiles(address, { creates: true }));
  const bus = resolved?.path === undefined ? resolved?.bus : undefined;
  if (values.json || (values.at ?? values.cron) !== undefined) (await loadTimeZone()).initTimeZone();
  const getTimingOptions = (values.in ?? values.at ?? values.cron ?? values.ttl) === undefined
    ? undefined
    : await loadTiming(topic, values);
  const isPlainEvent = values.id === undefined && !values.json && getTimingOptions === undefined;
  const publisher = resolved === undefined
    ? await (await loadOptional()).openDatabase(address, sync)
    : resolved.path === undefined
    ? resolved.bus
    : await openDirectory(resolved.path, isPlainEvent, sync);
  const lines = publishesMany ? await (await loadOptional()).loadLines() : undefined;
  const escapeId = values.verbose && resolved?.path === undefined && Deno.stdout.isTerminal()
    // A server chose the id, and could put control characters into it.
    ? (await import("../../../platform/encoding/printable.ts")).toPrintable
    : (id: string) => id;
  dropPermissionsExcept(...resolved?.permissions ?? ["read", "write"]);

  if (values.data === undefined) printStdinHint("ollie pub");
  let isFirst = true;
  const report = async (published: Published, payload: Uint8Array | string) => {
    const missing = isFirst ? bus?.capabilities.missingStream : undefined;
    if (missing !== undefined) await warn(`published, but ${missing.address} keeps no events, since ${missing.reason}`);
    isFirst = false;
    if (payload.length > MAX_PAYLOAD_BYTES) {
      const limitation =
        `only ollie sub -f raw on this directory prints them: everything else accepts at most ${MAX_PAYLOAD_BYTES}`;
      await warn(`published ${payload.length} bytes, but ${limitation}`);
    }
    if (published.duplicate) await warn(`not published again: ${published.id} has the same topic and key`);
    if (values.verbose) printId(escapeId(published.id));
  };
  if (lines === undefined) {
    const payload = values.data ?? await readInput();
    await report(
      await publisher.publish(topic, payload, { headers, deduplicationId: values.id, ...getTimingOptions?.() }),
      payload,
    );
    return 0;
  }
  const parse = values.json
    ? await lines.createJsonParser(bus)
    : (payload: Uint8Array) => ({ topic, payload, headers, ...getTimingOptions?.() });
  await lines.publishLines(publisher, parse, report);
  // The publisher may still hold the last events.
  await publisher.close();
  return 0;
}

/**
 * Tells a user on a terminal how to end the input.
 *
 * @param commandName the program and subcommand
 */
export function printStdinHint(commandName: string): void {
  if (Deno.stdin.isTerminal() && Deno.stderr.isTerminal()) {
    console.error(`${commandName}: reading standard input, until Ctrl-D`);
  }
}

/**
 * Returns the address of the bus among the operands `BUS TOPIC`. The clients of other buses take `TOPIC PAYLOAD`
 * there, so the errors show the command line that such a user means.
 *
 * @param commandName the program and subcommand
 * @param values the options that name the topic and the payload
 * @throws {UsageError} If an operand is a payload, or the first one is not a bus.
 */
export function parseTargetAddress(
  commandName: string,
  operands: readonly string[],
  { topic, data }: { readonly topic?: string; readonly data?: string },
): string {
  /** Returns the remedy for words that are a topic and then a payload. */
  const suggestCommand = (bus: string, [topic, ...payload]: readonly string[]) => {
    const text = data === undefined ? payload : [data, ...payload];
    const dataOption = text.length > 0 ? ` -d ${quoteShellWord(text.join(" "))}` : "";
    return `write ${commandName}${dataOption} ${bus} ${quoteShellWord(topic)}`;
  };
  const explicit = topic === undefined ? [] : [topic];
  const [first, ...others] = operands;
  if (first === undefined) return parseBusOperand(undefined);

  const lastBus = others.findLast(looksLikeBus);
  const words = [...explicit, ...operands.filter((operand) => operand !== lastBus)];
  const exampleBus = readOptionalEnv(BUS_VARIABLE) === undefined ? "/tmp/a" : `"$${BUS_VARIABLE}"`;
  // If there is a topic and a payload besides it, the first operand is meant as a bus.
  const mayBeTopic = words.length === 1 || (words.length > 1 && data === undefined);
  const address = parseBusOperand(first, {
    hint: mayBeTopic ? suggestCommand(lastBus === undefined ? exampleBus : quoteShellWord(lastBus), words) : undefined,
  });
  const [, payload] = [...explicit, ...others];
  if (payload === undefined) return address;
  const suggestion = suggestCommand(quoteShellWord(address), [...explicit, ...others]);
  throw new UsageError(`unexpected argument ${JSON.stringify(payload)}: a payload needs -d; ${suggestion}`);
}

/** Refuses options that contradict each other. */
function checkConflicts(values: OptionValues<typeof options>, operands: readonly string[]): void {
  const { topic, data, lines, json, id, header, retain, in: delay, at, cron, tz } = values;
  if (data !== undefined && (lines || json)) {
    const other = lines ? "--lines" : "--json";
    throw new UsageError(`--data and ${other} do not go together: ${other} reads standard input`);
  }
  if (lines && json) throw new UsageError("--lines and --json do not go together: a line is a payload or an event");
  if (id === "") throw new UsageError("--id needs a text that names the event");
  if (id !== undefined && (lines || json)) throw new UsageError("--id names one event, but each line is an event");
  if (delay !== undefined && at !== undefined) {
    throw new UsageError("--in and --at do not go together: an event is due once");
  }
  const due = delay !== undefined ? "--in" : at !== undefined ? "--at" : undefined;
  if (due !== undefined && json) throw new UsageError(`${due} does not go with --json: each line can have its "due"`);
  if (tz !== undefined && cron === undefined) throw new UsageError("--tz needs --cron; --at takes its zone in TIME");
  if (cron !== undefined && due !== undefined) {
    throw new UsageError(`--cron and ${due} do not go together: the expression sets all times`);
  }
  const perLine = (["cron", "ttl", "priority"] as const).find((name) => values[name] !== undefined);
  if (json && perLine) {
    throw new UsageError(`--${perLine} does not go with --json: each line can have its "${perLine}"`);
  }
  if (json && (header.length > 0 || retain)) {
    throw new UsageError(`${retain ? "--retain" : "--header"} does not go with --json: each line has its "headers"`);
  }
  if (json && (topic !== undefined || operands.length > 1)) {
    throw new UsageError('a TOPIC does not go with --json: each line has its "topic"');
  }
}

/**
 * Returns the headers of an event: the values of `--header`, and the trace that this process belongs to.
 *
 * @param texts For example, `content-type=image/png`.
 * @param isTraced whether to add the trace
 * @returns `undefined` if there are none
 * @throws {UsageError} If one of them has no name or no value.
 */
export function parseHeaders(texts: readonly string[], isTraced = true): EventHeaders | undefined {
  const traceparent = isTraced ? parseTraceparent(readOptionalEnv("TRACEPARENT")) : undefined;
  if (texts.length === 0) return traceparent === undefined ? undefined : { traceparent };
  const explicit = Object.fromEntries(texts.map((text) => {
    const at = text.indexOf("=");
    if (at > 0) return [text.slice(0, at), text.slice(at + 1)];
    throw new UsageError(`--header takes NAME=VALUE, not ${JSON.stringify(text)}`);
  }));
  return traceparent === undefined ? explicit : { traceparent, ...explicit };
}

/** Opens a directory. Most publishers do not need the modules for keys, schedules and copies. */
async function openDirectory(path: string, isPlainEvent: boolean, sync: boolean): Promise<Publisher> {
  if (isPlainEvent) return new DirectoryPublisher(path, { sync });
  const complete: typeof import("../../../backends/directory/publish/complete_publisher.ts") = await importModule(
    new URL("../../../backends/directory/publish/complete_publisher.ts", import.meta.url),
  );
  return new complete.CompletePublisher(path, { sync });
}

async function loadTiming(topic: string, values: OptionValues<typeof options>): Promise<() => PublishOptions> {
  const { parseTiming }: typeof import("./timing.ts") = await importModule(new URL("./timing.ts", import.meta.url));
  return await parseTiming(topic, values);
}

async function formatPriorityHeader(text: string): Promise<string> {
  const { parsePriority, PRIORITY_HEADER, PRIORITY_RANGE } = await (await loadOptional()).loadHeaders();
  if (parsePriority(text) !== undefined) return `${PRIORITY_HEADER}=${text}`;
  throw new UsageError(`--priority takes ${PRIORITY_RANGE}, not ${JSON.stringify(text)}`);
}

function loadOptional(): Promise<typeof import("./optional.ts")> {
  return importModule(new URL("./optional.ts", import.meta.url));
}

async function warn(message: string): Promise<void> {
  const { logLine } = await import("../../output/failure.ts");
  logLine("ollie pub", message);
}

/** Prints the id of an event. If standard output has no reader any more, publishing continues. */
function printId(id: string): void {
  try {
    writeAllSync(Deno.stdout, `${id}\n`);
  } catch (error) {
    if (error instanceof Deno.errors.BrokenPipe) return;
    throw new CommandError(`published ${id}, but cannot write to standard output: ${errorReason(error)}`, {
      cause: error,
    });
  }
}

function loadTimeZone(): Promise<typeof import("../../options/time_zone.ts")> {
  return importModule(new URL("../../options/time_zone.ts", import.meta.url));
}
