/**
 * The files of a bus over 9P.
 *
 * | file | mode | content |
 * | --- | --- | --- |
 * | `event` | rw | the events as text, one a read: `topic payload` |
 * | `event.json` | rw | the same, as JSON: `{"id","time","topic","payload"}` |
 * | `pub` | w | publishes each line: `topic payload` |
 * | `pub.json` | rw | the same, as JSON: `{"topic","payload"}`; read it for each event's `{"id","time"}` |
 * | `stats` | r | counters: `name value`, on a line each |
 * | `capabilities` | r | the names of the bus's optional features, on a line |
 * | `id` | r | the bus's identity, on a line, if the bus answers a ping |
 * | `topics/` | r | the last payload of each topic |
 * | `log/` | r | the stored events, by day |
 * | `work/` | rw | a file for each work group: one job at a time |
 * | `error` | r | the reason of the connection's last error, which a mount cannot show |
 *
 * @module
 */
import type { Bus, Published } from "../../bus/bus.ts";
import { listCapabilities } from "../../bus/capabilities.ts";
import type { Position } from "../../bus/position/position.ts";
import type { EventLine } from "../../bus/publish/json_line.ts";
import { concatenated } from "../../encoding/bytes.ts";
import { RefusedEventError } from "../../errors/bus_error.ts";
import { formatPublicError } from "../../errors/public_error.ts";
import { type BusEvent, MAX_PAYLOAD_BYTES } from "../../event/event.ts";
import { base64JsonOf, jsonOf } from "../../event/json.ts";
import { formatEventText } from "../../event/text.ts";
import { MemoryBudget } from "../../runtime/memory_budget.ts";
import { REFUSED, textIn } from "../protocol/bus_error.ts";
import { Errno, NinepError, refusal } from "../protocol/error.ts";
import type { Stat } from "../protocol/message.ts";
import { FixedContent } from "./content.ts";
import type { Counters } from "./counters.ts";
import { type EventFormat, EventStream } from "./event.ts";
import type { Directory, File, FixedEntries, OpenFile, OpenMode } from "./file.ts";
import { FILE_NAMES, type FileName } from "./file_names.ts";
import { logDirectory } from "./log.ts";
import { LinePublisher, parseJsonLine } from "./pub.ts";
import { statOf } from "./stat.ts";
import { SubscribedCatalog } from "./subscribed_catalog.ts";
import { LatestEvents, topicsDirectory } from "./topics.ts";
import { workDirectory } from "./work.ts";

/** Options of an {@linkcode EventTree}. */
export interface EventTreeOptions {
  /** Returns the first lines of `stats`, with the counts of the server. */
  readonly stats?: () => Readonly<Record<string, number>>;
}

type FileEntry = readonly [permissions: number, open: File["open"]];

/** Makes a directory with these attributes. */
type MakeDirectory = (stat: Stat) => Directory;

/** Maximum bytes of the lines without a newline, of all clients together. */
const MAX_BEGUN_BYTES = 256 * 1024 * 1024;

const SPACE = 32;
const NEWLINE = Uint8Array.of(10);
const utf8 = new TextEncoder();

const TEXT: EventFormat = {
  record: once(formatEventText),
  check({ base64, tellsPosition }) {
    if (base64) {
      throw new NinepError('payload=base64 is for event.json: the file "event" has raw payloads', Errno.EINVAL);
    }
    if (tellsPosition) {
      throw new NinepError('tell=position is for event.json: the file "event" cannot show a position', Errno.EINVAL);
    }
  },
};

const toJson = once(jsonOf);
const toBase64Json = once(base64JsonOf);

const JSON_LINES: EventFormat = {
  record: (event, { base64 }, position) => withPosition(base64 ? toBase64Json(event) : toJson(event), position),
  check() {},
};

/**
 * Formats an event once for all fids that read it, which saves time and memory. This works where a bus delivers the
 * same object to all subscribers, as `mem:` does.
 */
function once(record: (event: BusEvent) => Uint8Array): (event: BusEvent) => Uint8Array {
  const records = new WeakMap<BusEvent, Uint8Array>();
  return (event) => {
    let shown = records.get(event);
    if (shown === undefined) records.set(event, shown = concatenated([record(event), NEWLINE]));
    return shown;
  };
}

/** The last result of {@linkcode withPosition} for each line. Fids that read the same live event share it. */
const positioned = new WeakMap<Uint8Array, { readonly position: Position; readonly line: Uint8Array }>();

/** Adds a position to a line of JSON. */
function withPosition(plain: Uint8Array, position: Position | undefined): Uint8Array {
  if (position === undefined) return plain;
  const last = positioned.get(plain);
  if (last?.position === position) return last.line;
  const line = concatenated([plain.subarray(0, -2), utf8.encode(`,"position":${JSON.stringify(position)}}\n`)]);
  positioned.set(plain, { position, line });
  return line;
}

function readOnly(open: File["open"]): FileEntry {
  return [0o444, (how) => {
    if (how.write) throw refusal("permission");
    return open(how);
  }];
}

/** A bus as a directory of files for a {@linkcode NinepServer}. */
export class EventTree {
  /** The directory. */
  readonly root: Directory & { readonly entries: FixedEntries };
  readonly #bus: Bus;
  /** Counts of subscriptions and events. */
  readonly counters: Counters = { subscriptions: 0, published: 0, delivered: 0 };
  readonly #latest: LatestEvents;

  /**
   * @param bus the bus to serve
   * @param options more lines for `stats`
   */
  constructor(bus: Bus, options: EventTreeOptions = {}) {
    this.#bus = bus;
    const begun = new MemoryBudget(MAX_BEGUN_BYTES);
    const stored = new SubscribedCatalog(bus);
    const catalog = bus.catalog ?? stored;
    this.#latest = new LatestEvents(bus, stored);
    const publisher = this.#wrapPublisher();
    const files: Readonly<Record<FileName, FileEntry | MakeDirectory>> = {
      "event": [0o666, (how) => this.#openEvents(TEXT, how, "event is there to be read: publish into pub")],
      "event.json": [
        0o666,
        (how) => this.#openEvents(JSON_LINES, how, "event.json is there to be read: publish into pub.json"),
      ],
      "pub": [0o222, (how) => {
        if (how.read) throw refusal("permission");
        return new LinePublisher(publisher, parseTextLine, how, this.counters, begun);
      }],
      "pub.json": [0o666, (how) => {
        if (!how.write) throw refusal("permission");
        return new LinePublisher(publisher, parseJsonLine, how, this.counters, begun);
      }],
      "stats": readOnly(() => new FixedContent(this.#statsText(options.stats?.()))),
      "id": readOnly(async () => {
        await bus.ping();
        return new FixedContent(`${await bus.identity()}\n`);
      }),
      "capabilities": readOnly(async () => {
        // A client of another server learns its capabilities with its identity.
        await bus.identity();
        return new FixedContent(`${listCapabilities(bus.capabilities).join(" ")}\n`);
      }),
      "topics": (stat) => topicsDirectory(this.#latest, catalog, stat),
      "log": (stat) => logDirectory(catalog, stat),
      "work": (stat) => workDirectory(bus, stat),
      "error": readOnly(({ lastError }) => new FixedContent(lastError ?? "")),
    };
    const seconds = Math.floor(Date.now() / 1000);
    const entries = FILE_NAMES.map((name, i): [string, File | Directory] => {
      const file = files[name];
      const path = BigInt(i + 1);
      if (typeof file === "function") {
        return [name, file(statOf({ name, permissions: 0o555, isDirectory: true, path, seconds }))];
      }
      const [permissions, open] = file;
      return [name, { stat: statOf({ name, permissions, path, seconds }), open }];
    });
    this.root = {
      stat: statOf({ name: "/", permissions: 0o555, isDirectory: true, path: 0n, seconds }),
      entries: new Map(entries),
    };
  }

  /** Cancels the subscription that the tree keeps between requests. */
  close(): void {
    this.#latest.forget();
  }

  /** Returns the bus as a publisher whose events `topics/` shows at once. */
  #wrapPublisher(): Pick<Bus, "publish" | "enqueue"> {
    const wrap = (publish: Bus["publish"]): Bus["publish"] => (topic, payload, options) => {
      const bytes = typeof payload === "string" ? utf8.encode(payload).length : payload.length;
      const refuse = (error: unknown): never => {
        const isTooLong = error instanceof RefusedEventError && bytes > MAX_PAYLOAD_BYTES;
        throw isTooLong
          ? new NinepError(`${REFUSED}${formatPublicError(error)}`, Errno.EFBIG, { cause: error })
          : error;
      };
      const record = (published: Published) => {
        // The result may be that of an earlier event with another topic and payload, or of one that is published later.
        const isThisEvent = (options?.deduplicationId ?? options?.due ?? options?.cron) === undefined;
        if (isThisEvent) this.#latest.published({ ...published, topic, bytes });
        return published;
      };
      try {
        return publish(topic, payload, options).then(record, refuse);
      } catch (error) {
        return refuse(error);
      }
    };
    const bus = this.#bus;
    return { publish: wrap((...event) => bus.publish(...event)), enqueue: bus.enqueue && wrap(bus.enqueue.bind(bus)) };
  }

  #openEvents(format: EventFormat, how: OpenMode, refused: string): OpenFile | Promise<OpenFile> {
    if (!how.read) throw new NinepError(refused, Errno.EACCES);
    return EventStream.open({ bus: this.#bus, counters: this.counters }, format, how);
  }

  #statsText(more: Readonly<Record<string, number>> = {}): string {
    const { subscriptions, published, delivered } = this.counters;
    const stats = { ...more, subscriptions, events_published: published, events_delivered: delivered };
    return Object.entries(stats).map(([name, value]) => `${name} ${value}\n`).join("");
  }
}

/** Parses a line of `pub`: the topic, a space and the payload. */
function parseTextLine(line: Uint8Array): EventLine {
  const space = line.indexOf(SPACE);
  const end = space < 0 ? line.length : space;
  return { topic: textIn(line.subarray(0, end), "the topic"), payload: line.subarray(end + 1) };
}
