/**
 * A stored event as a file: its content is the payload, its time that of the event.
 *
 * @module
 */
import type { CatalogEntry, EventCatalog } from "../../../core/bus/catalog.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import type { MemoryBudget, MemoryOwner } from "../../../platform/runtime/memory_budget.ts";
import { createStandardError } from "../../../protocols/ninep/error.ts";
import type { Stat } from "../../../protocols/ninep/message.ts";
import { ContentReads } from "./content.ts";
import type { File, OpenFile, ReadRequest } from "./file.ts";
import { createStat, hashQidPath, toMtimeNanoseconds, toMtimeSeconds } from "./stat.ts";

/** Memory of an open file besides the payload, in bytes. */
const FILE_OVERHEAD_BYTES = 1024;

/** Returns the attributes of an event's file. Its qid differs from that of an earlier event with the same name. */
export function toEventStat({ name, id, time, bytes }: CatalogEntry): Stat {
  const [seconds, nanoseconds] = [toMtimeSeconds(time), toMtimeNanoseconds(time)];
  return createStat({
    name,
    permissions: 0o444,
    path: hashQidPath(`${name}/${id}`),
    seconds,
    nanoseconds,
    length: bytes,
  });
}

/** Returns the file of an event. */
export function createEventFile(catalog: Pick<EventCatalog, "read">, entry: CatalogEntry): File {
  const payload = async () => {
    // It takes 5 ms to read 10 MiB, and thousands of fids may ask for that.
    if (isTurnOver()) await waitForTurn();
    const event = await catalog.read(entry);
    if (event === undefined) throw createStandardError("missing");
    return event.payload;
  };
  const stat = toEventStat(entry);
  return {
    stat,
    async open({ write, memory }) {
      if (write) throw createStandardError("permission");
      const file = new OpenEventFile(stat, payload, memory);
      await file.load();
      return file;
    },
  };
}

/**
 * The payload, which is read when the client opens the file. If other clients need the memory, it is dropped, and read
 * again for the next Tread.
 */
class OpenEventFile implements OpenFile, MemoryOwner {
  readonly stat: Stat;
  readonly #readPayload: () => Promise<Uint8Array>;
  readonly #memory: MemoryBudget;
  readonly #reads = new ContentReads();
  #payload: Uint8Array | undefined;
  #loading: Promise<void> | undefined;
  #isClosed = false;

  constructor(stat: Stat, read: () => Promise<Uint8Array>, memory: MemoryBudget) {
    this.stat = stat;
    this.#readPayload = read;
    this.#memory = memory;
  }

  /** Reads the payload, once for all that wait for it. */
  load(): Promise<void> {
    return this.#loading ??= this.#load().finally(() => this.#loading = undefined);
  }

  async #load(): Promise<void> {
    const payload = await this.#readPayload();
    if (this.#isClosed) return;
    this.#payload = payload;
    this.#renewReservation(payload);
  }

  /** Marks the payload as recently used. The budget evicts the oldest reservation, so renewing it gives LRU order. */
  #renewReservation({ length }: Uint8Array): void {
    this.#memory.release(this);
    this.#memory.reserve(this, FILE_OVERHEAD_BYTES + length);
  }

  drop(): void {
    this.#payload = undefined;
  }

  read(request: ReadRequest): void {
    this.#reads.answer(request, () => {
      const payload = this.#payload;
      if (payload === undefined) return this.load();
      this.#renewReservation(payload);
      const start = Number(request.offset);
      return payload.subarray(start, start + request.count);
    });
  }

  flush(request: ReadRequest): void {
    this.#reads.flush(request);
  }

  close(): void {
    this.#isClosed = true;
    this.#payload = undefined;
    this.#memory.release(this);
    this.#reads.close();
  }
}
