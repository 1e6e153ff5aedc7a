/**
 * Prints the events of a bus, for `ollie sub` and `ollie events`.
 *
 * @module
 */
import { DirectoryBus } from "../../backends/directory/directory_bus.ts";
import type { Subscription } from "../../bus/bus.ts";
import { inOneLine, printable } from "../../encoding/printable.ts";
import type { BusError } from "../../errors/bus_error.ts";
import { OversizedEventError } from "../../event/errors.ts";
import type { BusEvent, EventHead } from "../../event/event.ts";
import { UsageError } from "../errors.ts";
import type { GivenOptions } from "../options/args.ts";
import { findBus } from "../options/bus.ts";
import { parseRange, type RangeOptions } from "../options/event_range.ts";
import { parseFilters } from "../options/filters.ts";
import { noteMissingBus, requireBus } from "../options/missing_bus.ts";
import { parseTimeout } from "../options/quantity.ts";
import { keepPermissions } from "../sandbox/permissions.ts";
import { type EventWriter, eventWriter } from "./event_writer.ts";
import { logLine, printError } from "./failure.ts";
import { readerGone } from "./reader_gone.ts";
import type { ReplayPace } from "./replay_pace.ts";
import { Output } from "./stdout.ts";
import { ProgressBar, TerminalNote } from "./terminal.ts";

/** The given options. `ollie events` lacks the last two. */
export interface PrintOptions extends RangeOptions {
  readonly event: readonly string[];
  readonly timeout: string | undefined;
  readonly format: string | undefined;
  readonly null: boolean;
  /** Whether a newline ends each payload without `--format`, as it does on a terminal. */
  readonly endsLines?: boolean;
  readonly "ready-fd"?: string;
  readonly verbose?: boolean;
}

const MONITOR_HINT = "-m prints all, and follows new ones";

const MISSED = 1;
const TIMED_OUT = 124;
const GRACE_MS = 200;

/**
 * Prints events.
 *
 * @param who the program and subcommand, for messages
 * @param address the bus's address
 * @param given options of its backend
 * @param values the subcommand's own options
 * @returns the exit status
 */
export async function printEvents(
  who: string,
  address: string,
  given: GivenOptions,
  values: PrintOptions,
): Promise<number> {
  const filters = parseFilters(values.event);
  if (values.cursor === "") throw new UsageError("--cursor needs the name of a file");
  const { from, until, count, isStored } = parseRange(values);
  const timeout = values.timeout === undefined ? undefined : parseTimeout(values.timeout, "--timeout");
  const stop = new AbortController();
  const output = new Output(() => stop.abort());
  // These may load modules or a library, for which the process still has the permissions here.
  const pace = values.speed === undefined ? undefined : await loadPace(values.speed);
  const reportReady = values["ready-fd"] === undefined ? () => {} : await loadReady(values["ready-fd"]);
  const leaving = readerGone();
  const timeUp = timeout === undefined ? new Promise<never>(() => {}) : abortAfter(timeout, stop);
  // To open a bus on NATS waits for its server.
  const found = await Promise.race([findBus(address, given, { isOneShot: isStored && timeout === undefined }), timeUp]);
  if (typeof found === "number") return found;
  const { path, database } = found;
  const writer = await eventWriter(output, { ...values, path });
  const bar = new ProgressBar();
  let isBeginning = true;
  const onProgress: ProgressBar["show"] = (...progress) => void (isBeginning && bar.show(...progress));
  const bus = found.path === undefined ? found.bus : new DirectoryBus(found.path, { onProgress });
  keepPermissions(...found.permissions, ...values.cursor === undefined ? [] : ["read", "write"] as const);
  if (isStored) requireBus(found);
  noteMissingBus(who, { database });

  let complete = true;
  const onMissing = (error: BusError) => {
    logLine(who, error.message);
    complete = false;
  };
  const subscription = bus.subscribe(filters, {
    from: from ?? ((path ?? database) === undefined ? "now" : "start"),
    until,
    ...values.cursor === undefined ? {} : { cursor: values.cursor, ack: "manual" },
    signal: stop.signal,
    onGap: onMissing,
    onUnreadable: (error) => {
      if (writer.takesAnyLength && error instanceof OversizedEventError) throw error;
      onMissing(error);
    },
  });
  await subscription.ready.finally(() => {
    isBeginning = false;
    bar[Symbol.dispose]();
  });
  noteMissingBus(who, { path });
  if (values.verbose) logLine(who, `subscribed to ${address}`);
  if (!stop.signal.aborted) reportReady();
  const isSingle = count === 1 && values.count === undefined;
  const note = isStored ? undefined : new TerminalNote(who);
  const waiting = isSingle ? `the first event on ${address}; ${MONITOR_HINT}` : `events on ${address}`;
  const printing = print(subscription, {
    onIdle: () => note?.soon(`waiting for ${waiting}`),
    count,
    output,
    writer,
    pace,
    signal: stop.signal,
    isDurable: values.cursor !== undefined,
    verbose: values.verbose,
  });
  const status = await Promise.race([printing, timeUp, leaving.then(() => 0)]);
  if (isSingle && status === 0) note?.now(`that was the first event; ${MONITOR_HINT}`);
  // The exit status must report missing events, however the subcommand ended.
  return complete ? status : MISSED;
}

/** Aborts the subscription when the time is up. Returns the exit status a moment later. */
function abortAfter(milliseconds: number, stop: AbortController): Promise<number> {
  return new Promise((resolve) => {
    setTimeout(() => {
      stop.abort();
      // Events that came in time may still be written, but a slow reader must not delay the exit for long.
      setTimeout(() => resolve(TIMED_OUT), GRACE_MS);
    }, milliseconds);
  });
}

async function loadPace(speed: string): Promise<ReplayPace | undefined> {
  const { ReplayPace }: typeof import("./replay_pace.ts") = await import(
    new URL("./replay_pace.ts", import.meta.url).href
  );
  return ReplayPace.parse(speed, "--speed");
}

async function loadReady(descriptor: string): Promise<() => void> {
  const { readyDescriptor }: typeof import("./ready_descriptor.ts") = await import(
    new URL("./ready_descriptor.ts", import.meta.url).href
  );
  return readyDescriptor(descriptor, "--ready-fd");
}

/** Options of {@linkcode print}. */
interface Printing {
  /** Number of events to print. */
  readonly count: number;
  readonly output: Output;
  readonly writer: EventWriter;
  /** Called when the next event has not arrived yet. The result is disposed when it arrives. */
  readonly onIdle: () => Disposable | undefined;
  /** When to print each event; `undefined` if at once. */
  readonly pace: ReplayPace | undefined;
  /** Aborted when the time is up, or the output fails. */
  readonly signal: AbortSignal;
  /** Whether the subscription has a cursor. */
  readonly isDurable: boolean;
  readonly verbose?: boolean;
}

/** Prints events until it has printed `count` of them or the subscription ends. Returns the exit status. */
async function print(subscription: Subscription, printing: Printing): Promise<number> {
  const { count, output, writer, onIdle, pace, signal, isDurable, verbose } = printing;
  let printed = 0;
  try {
    while (printed < count) {
      const next = nextEvent(subscription);
      if (!await isAtHand(next)) {
        output.start();
        using _idle = onIdle();
        await next;
      }
      const event = await next;
      if (event === undefined) break;
      if (pace !== undefined && pace.delayBefore(event.time) > 0) {
        output.start();
        await pace.until(event.time, signal);
        if (signal.aborted) break;
      }
      if (verbose) printError(inOneLine(Deno.stderr.isTerminal() ? printable(event.id) : event.id));
      await writer.write(event);
      if (isDurable) {
        // Record the event after the flush. A kill in between repeats the event but does not lose it.
        await output.flush();
        await subscription.ack(event);
      }
      printed++;
    }
    await output.flush();
  } catch (error) {
    // The reader has closed the pipe, as `head` does.
    if (error instanceof Deno.errors.BrokenPipe) return 0;
    throw error;
  }
  return printed < count && signal.aborted ? TIMED_OUT : 0;
}

/** Whether a promise has settled. Then there is a backlog, and printed events can wait to be written together. */
async function isAtHand(promise: Promise<unknown>): Promise<boolean> {
  let kept = false;
  promise.then(() => kept = true, () => kept = true);
  // An event in memory or in a file needs this many microtask ticks.
  for (let turn = 0; turn < 4; turn++) await undefined;
  return kept;
}

/** Waits for the next event. An event that is too long for memory is returned without its payload. */
async function nextEvent(subscription: Subscription): Promise<BusEvent | EventHead | undefined> {
  try {
    return (await subscription.next()).value;
  } catch (error) {
    if (error instanceof OversizedEventError) return error.event;
    throw error;
  }
}
