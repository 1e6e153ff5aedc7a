/**
 * The archive of a move: the side stream with all that the events alone do not show of the old bus. It has documents of
 * compressed JSON, which never change. A document takes several messages if it is long.
 *
 * The stream takes about 15 bytes for each event.
 *
 * @module
 */
import type { Published } from "../../../core/bus/bus.ts";
import { concatBytes } from "../../../platform/encoding/bytes.ts";
import { ignoreIf } from "../../../platform/runtime/errors.ts";
import { loadBuiltinModule } from "../../../platform/runtime/node.ts";
import { findHeaderValue, parseStoredHeaders } from "../headers.ts";
import type { StoredMsg } from "../library.ts";
import { SideStream } from "../stream/side_stream.ts";
import { isStreamNotFound, type Stream } from "../stream/stream.ts";

/** The header with the number of a document's messages. */
const PARTS_HEADER = "Ollie-Parts";

/** Maximum bytes of a part. */
const MAX_PART_BYTES = 256 * 1024;

/** The rows of a page of the old log, in order. */
export type ArchivedRow = readonly [
  /** The row's number in the old log. */
  seq: number,
  /** The sequence of the row's event in the stream. For a tombstone, it is that of the message before. */
  sequence: number,
  id: string,
  /** `null` for the tombstone that stands for all topics. */
  topic: string | null,
  /** The number of the event's removal in the old log; 0 if it has moved. */
  removed: number,
  /** 1 if the event did not become the newest of its topic, since an earlier one has a later date. */
  late: 0 | 1,
];

/** The summary of a page of the old log. Keys are those of `DATABASE_ID_FORMAT`. */
export interface PageSummary {
  /** The number of the page's last row. */
  readonly lastSeq: number;
  /** The sequence in the stream before the page, and at its end. */
  readonly after: number;
  readonly last: number;
  readonly minKey: string;
  readonly maxKey: string;
}

/** The summary of the old log. */
export interface LogIndex {
  /** The end of the log. */
  readonly head: { readonly epoch: string; readonly seq: number };
  /** The number of the last tombstone; 0 if there is none. */
  readonly lastTombstone: number;
  readonly pages: readonly PageSummary[];
}

/** The keys and the producers of the old bus. Names are as `shortenId` returns them. */
export interface ArchivedLedger {
  /** The first event of each key, and the end of its window in milliseconds since 1970. */
  readonly keys: readonly (readonly [topic: string, name: string, first: Published, until: number])[];
  readonly receipts: readonly (readonly [producer: string, sequence: number, result: Published])[];
  /** Since when the receipts are complete, in milliseconds since 1970. */
  readonly completeSince: number;
}

/** The documents, by name. */
export interface Documents {
  readonly index: LogIndex;
  readonly [page: `page-${number}`]: readonly ArchivedRow[];
  /** The last number of each epoch. */
  readonly epochs: readonly (readonly [epoch: string, last: number])[];
  /** The sequences of the last and of the newest event, for each topic where they differ. */
  readonly newest: readonly (readonly [last: number, newest: number])[];
  readonly ledger: ArchivedLedger;
}

/** The archive of one bus. Its methods throw the errors of NATS. */
export class MoveArchive {
  readonly sideStream: SideStream;
  readonly #busStream: Stream;

  constructor(busStream: Stream) {
    this.#busStream = busStream;
    this.sideStream = new SideStream(busStream, "moved");
  }

  /** Matches the messages of this bus. */
  get subjectFilter(): string {
    return this.#formatSubject("*", "*");
  }

  /** Stores a document. */
  async write<Name extends keyof Documents>(name: Name, document: Documents[Name]): Promise<void> {
    // A higher level takes twice as long, and saves a tenth.
    const bytes = loadBuiltinModule("node:zlib").gzipSync(JSON.stringify(document), { level: 1 });
    const { publisher } = await this.sideStream.open(true);
    // The server sends a part with its headers in base64, and that must pass the link of a leaf node.
    const partBytes = Math.min(MAX_PART_BYTES, Math.floor(this.#busStream.connection.maxPayload / 2));
    const parts = Math.ceil(bytes.length / partBytes);
    for (let part = 0; part < parts; part++) {
      const payload = bytes.subarray(part * partBytes, (part + 1) * partBytes);
      await publisher.publish(this.#formatSubject(name, part), payload, {}, [[PARTS_HEADER, `${parts}`]]);
    }
  }

  /** Returns a document; `undefined` if an operator has removed the archive. */
  async read<Name extends keyof Documents>(name: Name): Promise<Documents[Name] | undefined> {
    const parts: Uint8Array[] = [];
    for (let count = 1; parts.length < count;) {
      const message = await this.#fetchPart(name, parts.length);
      if (message === null) return undefined;
      count = Number(findHeaderValue(parseStoredHeaders(message), PARTS_HEADER));
      parts.push(message.data);
    }
    const bytes = loadBuiltinModule("node:zlib").gunzipSync(concatBytes(parts));
    return JSON.parse(new TextDecoder().decode(bytes));
  }

  /** Fetches a message without opening the side stream, so that a reader needs only one more permission. */
  async #fetchPart(name: string, part: number): Promise<StoredMsg | null> {
    const query = { last_by_subj: this.#formatSubject(name, part) };
    const { connection, manager } = this.#busStream;
    const request = () => manager.streams.getMessage(this.sideStream.name, query);
    return await connection.request(request).catch(ignoreIf(isStreamNotFound)) ?? null;
  }

  #formatSubject(name: string, part: number | "*"): string {
    return `${this.sideStream.prefix}.${name}.${part}.${this.#busStream.prefix}`;
  }
}
