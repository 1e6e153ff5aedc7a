/**
 * Accounts for the memory that the clients of a server take together. Without a common limit, a few hundred clients
 * could exhaust its memory. The budgets differ in their eviction policy:
 *
 * | budget             | counts                                     | when it is full                   |
 * | ------------------ | ------------------------------------------ | --------------------------------- |
 * | `MemoryBudget`     | messages that are still arriving           | drops the oldest                  |
 * | `SendBufferBudget` | long frames and bodies that are being sent | drops the one that is read least  |
 * | `Quota`            | open requests, or messages that wait       | drops the client that holds most  |
 * | `QueueBudget`      | events that several queues share           | evicts the longest queue          |
 * | `WriteBudget`      | bytes that sockets have yet to send        | gives each socket a smaller share |
 * | `PageBudget`       | stored events that replays read ahead      | gives each replay a shorter page  |
 *
 * @module
 */
import { realTime } from "../time/clock.ts";
import { getCeiling } from "./memory_ceilings.ts";

/** An owner of some of the memory. */
export interface MemoryOwner {
  /** Frees the owner's bytes after the budget has evicted it. */
  drop(): void;
}

/**
 * The memory for the incomplete bytes of all clients: a message in fragments, a body in chunks, or a line without its
 * end. If it is full, the oldest bytes are dropped. So clients that never finish do not block the others.
 */
export class MemoryBudget {
  readonly #maxBytes: number;
  readonly #onFull: (() => void) | undefined;
  #bytes = 0;
  /** Bytes that each owner has reserved, the oldest owner first. */
  readonly #bytesByOwner = new Map<MemoryOwner, number>();

  /** @param onFull called before the budget drops or refuses an owner */
  constructor(maxBytes: number, onFull?: () => void) {
    this.#maxBytes = maxBytes;
    this.#onFull = onFull;
  }

  /** Number of reserved bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Reserves memory, and evicts older owners if the budget is full.
   *
   * @returns whether there was enough without dropping the owner itself
   */
  reserve(owner: MemoryOwner, bytes: number): boolean {
    while (this.#bytes + bytes > this.#maxBytes) {
      this.#onFull?.();
      const [oldest] = this.#bytesByOwner.keys();
      if (oldest === undefined || oldest === owner) return false;
      this.release(oldest);
      oldest.drop();
    }
    this.#bytesByOwner.set(owner, (this.#bytesByOwner.get(owner) ?? 0) + bytes);
    this.#bytes += bytes;
    return true;
  }

  /** Releases all memory of an owner. */
  release(owner: MemoryOwner): void {
    this.#bytes -= this.#bytesByOwner.get(owner) ?? 0;
    this.#bytesByOwner.delete(owner);
  }
}

const EMPTY_BUFFER = new Uint8Array(0);

/** Collects bytes in one buffer. Separate pieces of one byte each would take a hundred times their size. */
export class ReassemblyBuffer {
  readonly #maxBytes: number;
  readonly #budget: MemoryBudget;
  #buffer = EMPTY_BUFFER;
  #size = 0;
  #isDropped = false;

  /**
   * @param maxBytes maximum bytes; the caller must not add more
   * @param budget the budget that they count against
   */
  constructor(maxBytes: number, budget: MemoryBudget) {
    this.#maxBytes = maxBytes;
    this.#budget = budget;
  }

  /** The bytes so far. The array is valid until more are added. */
  get bytes(): Uint8Array<ArrayBuffer> {
    return this.#buffer.subarray(0, this.#size);
  }

  /** Number of bytes. */
  get size(): number {
    return this.#size;
  }

  /** Whether the bytes were dropped to make room for others. */
  get isDropped(): boolean {
    return this.#isDropped;
  }

  /**
   * Adds a copy of some bytes.
   *
   * @returns whether there was memory for them, and the bytes before them were not dropped
   */
  add(chunk: Uint8Array): boolean {
    const size = this.#size + chunk.length;
    if (this.#isDropped || !this.#ensureCapacity(size)) return false;
    this.#buffer.set(chunk, this.#size);
    this.#size = size;
    return true;
  }

  /** Returns the bytes and removes them. The caller may keep the array. */
  take(): Uint8Array<ArrayBuffer> {
    const { bytes } = this;
    this.clear();
    return bytes;
  }

  /** Empties the buffer for reuse. */
  clear(): void {
    this.#budget.release(this);
    this.#buffer = EMPTY_BUFFER;
    this.#size = 0;
    this.#isDropped = false;
  }

  /** Removes the bytes to make room for others. {@linkcode add} fails until {@linkcode clear} is called. */
  drop(): void {
    this.clear();
    this.#isDropped = true;
  }

  #ensureCapacity(size: number): boolean {
    if (size <= this.#buffer.length) return true;
    const capacity = Math.min(this.#maxBytes, Math.max(size, 2 * this.#buffer.length));
    if (!this.#budget.reserve(this, capacity - this.#buffer.length)) return false;
    const grown = new Uint8Array(capacity);
    grown.set(this.bytes);
    this.#buffer = grown;
    return true;
  }
}

/** An unsent chunk, with the clients that wait for it. */
interface SharedChunk extends MemoryOwner {
  readonly bytes: number;
  readonly readers: Set<MemoryOwner>;
}

/**
 * The send buffers of all clients of a server. A full budget evicts the least recently read chunk.
 *
 * Thousands of clients can wait for the same event, whose bytes then count once.
 */
export class SendBufferBudget {
  readonly #budget: MemoryBudget;
  readonly #chunks = new Map<object, SharedChunk>();

  /** @param onFull called before the budget drops a chunk */
  constructor(maxBytes: number, onFull?: () => void) {
    this.#budget = new MemoryBudget(maxBytes, onFull);
  }

  /** Number of reserved bytes. */
  get bytes(): number {
    return this.#budget.bytes;
  }

  /**
   * Records that a client waits for a chunk.
   *
   * @param key the same object for each client that waits for the chunk
   * @param reader the client. If the chunk is dropped, `drop` is called, in a microtask
   */
  reserve(key: object, bytes: number, reader: MemoryOwner): void {
    let chunk = this.#chunks.get(key);
    if (chunk === undefined) {
      const readers = new Set<MemoryOwner>();
      const drop = () => {
        this.#chunks.delete(key);
        // The caller may be sending something to one of these clients.
        realTime.queueMicrotask(() => readers.forEach((reader) => reader.drop()));
      };
      chunk = { bytes, readers, drop };
      this.#chunks.set(key, chunk);
      this.#budget.reserve(chunk, bytes);
    }
    chunk.readers.add(reader);
  }

  /** Records that a client has read a part of a chunk. So the chunk will be dropped after all others. */
  touch(key: object): void {
    const chunk = this.#chunks.get(key);
    if (chunk === undefined) return;
    this.#budget.release(chunk);
    this.#budget.reserve(chunk, chunk.bytes);
  }

  /** Records that a client does not wait for a chunk any more. */
  release(key: object, reader: MemoryOwner): void {
    const chunk = this.#chunks.get(key);
    if (chunk === undefined || !chunk.readers.delete(reader) || chunk.readers.size > 0) return;
    this.#chunks.delete(key);
    this.#budget.release(chunk);
  }
}

/** Options of a {@linkcode Quota}. */
export interface QuotaOptions<Client> {
  /** Maximum that all clients hold together; there may be 1 % more. */
  readonly max: number;
  /** Returns all clients. */
  readonly clients: () => Iterable<Client>;
  /** Returns how much a client holds. */
  readonly measureUsage: (client: Client) => number;
  /**
   * Returns a client's user: the same object for all clients that count together. Any other client is a user of its
   * own.
   */
  readonly findUser?: (client: Client) => object | undefined;
  /** Closes the connection of a client and frees its resources. */
  readonly drop: (client: Client) => void;
  /** Called before the quota drops a client. */
  readonly onFull?: () => void;
}

/** A limit on the resources that all clients hold together. */
export class Quota<Client> {
  readonly #options: QuotaOptions<Client>;
  /** How much was added since the last count. */
  #addedSinceCheck = 0;

  constructor(options: QuotaOptions<Client>) {
    this.#options = options;
  }

  /**
   * Adds to the amount that a client holds. If all hold too much, drops the largest client of the user that holds the
   * most. So users that hold little are unaffected.
   */
  add(amount: number): void {
    const { max, clients, measureUsage, findUser, drop, onFull } = this.#options;
    this.#addedSinceCheck += amount;
    if (this.#addedSinceCheck < max / 100) return;
    this.#addedSinceCheck = 0;
    const heldByUser = new Map<unknown, number>();
    let total = 0;
    const holders = [...clients()].filter((client) => measureUsage(client) > 0);
    // A client ranks by the amount that its user still holds without its larger clients.
    const ranked = sortByUsage(holders, measureUsage).reverse().map(({ owner, held }) => {
      const user = findUser?.(owner) ?? owner;
      const rank = held + (heldByUser.get(user) ?? 0);
      heldByUser.set(user, rank);
      total += held;
      return { owner, held, rank };
    });
    for (const { owner, held } of ranked.sort((a, b) => a.rank - b.rank).reverse()) {
      if (total <= max) return;
      onFull?.();
      drop(owner);
      total -= held;
    }
  }
}

function sortByUsage<Owner>(owners: Iterable<Owner>, measureUsage: (owner: Owner) => number) {
  return Array.from(owners, (owner) => ({ owner, held: measureUsage(owner) })).sort((a, b) => b.held - a.held);
}

/** An item that several queues can hold. */
export interface SharedItem {
  readonly bytes: number;
  /** Number of queues that hold the item. Only a {@linkcode QueueBudget} changes it. */
  queues: number;
}

/** A queue whose items count against a {@linkcode QueueBudget}. */
export interface BudgetedQueue {
  /** Bytes of the queue's items. */
  readonly bufferedBytes: number;
  /** Drops the queue's items, and reports that to its reader. */
  evict(): void;
}

/** The fraction of a budget that stays in use after an eviction. Otherwise, each further item would exceed it again. */
const LOW_WATER_RATIO = 0.9;

/** The memory of many queues. Thousands of them can hold the same item, whose bytes then count once. */
export class QueueBudget {
  readonly #itemOverheadBytes: number;
  readonly #slotBytes: number;
  #bytes = 0;

  /** @param overhead approximate bytes that each item takes besides its own, and each of its queue slots */
  constructor(
    { itemOverheadBytes = 0, slotBytes = 0 }: { readonly itemOverheadBytes?: number; readonly slotBytes?: number },
  ) {
    this.#itemOverheadBytes = itemOverheadBytes;
    this.#slotBytes = slotBytes;
  }

  /** Bytes in use. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Counts an item that one more queue holds. */
  add(item: SharedItem): void {
    this.#bytes += this.#slotBytes + (item.queues++ === 0 ? item.bytes + this.#itemOverheadBytes : 0);
  }

  /** Stops counting an item for one of its queues. */
  delete(item: SharedItem): void {
    this.#bytes -= this.#slotBytes + (--item.queues === 0 ? item.bytes + this.#itemOverheadBytes : 0);
  }

  /** Returns the bytes of one queue's items. The queues that hold the same item divide it. */
  apportionBytes(items: readonly SharedItem[]): number {
    return items.reduce((sum, { bytes, queues }) => sum + (bytes + this.#itemOverheadBytes) / queues, 0);
  }

  /** Evicts the largest queues until a tenth of `maxBytes` is free. So queues that hold little are unaffected. */
  shrink(queues: Iterable<BudgetedQueue>, maxBytes: number): void {
    for (const { owner } of sortByUsage(queues, ({ bufferedBytes }) => bufferedBytes)) {
      if (this.#bytes <= LOW_WATER_RATIO * maxBytes) return;
      owner.evict();
    }
  }
}

/** Maximum bytes that a socket holds unsent, unless a single frame is longer. */
export const MAX_SOCKET_BYTES = 64 * 1024;

/** Bytes that a socket may always hold unsent. With fewer, it would pause while it sends. */
const MIN_SOCKET_BYTES = 24 * 1024;

/**
 * Limits the bytes that the hub passes to a socket before the socket has sent them. This memory stays with the process
 * even when it is free, so all connections share a total.
 */
export class WriteBudget {
  #bytes = MAX_SOCKET_BYTES;

  /** Maximum bytes that one socket holds unsent. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Sets the per-socket limit to an equal share of the total. */
  divideAmong(socketCount: number): void {
    const share = Math.floor(getCeiling("socketBuffers") / socketCount);
    this.#bytes = Math.max(MIN_SOCKET_BYTES, Math.min(MAX_SOCKET_BYTES, share));
  }
}

/** Bytes that a page may always have, so that stalled replays cannot stop the others. */
const MIN_PAGE_BYTES = 16 * 1024;

/** That minimum once the pages take twice their ceiling. Each fid of 9P can be a replay. */
const MIN_OVERDRAWN_PAGE_BYTES = 2 * 1024;

/** Number of pages after which a replay has outrun the buffers of its socket, so that its client does read. */
const PROVEN_PAGES = 256;

/** Number of such replays that get full pages beyond the ceiling. They are few, since they can still stall. */
const MAX_PROVEN_READERS = 8;

/**
 * The memory for the pages of all replays of a bus. Short pages take more CPU, so a replay has full ones while they
 * fit. If stalled replays take all that memory, a few long replays that keep up still get full pages.
 */
export class PageBudget {
  #reservedBytes = 0;
  readonly #reservations = new Map<object, { readonly bytes: number; readonly pageCount: number }>();
  readonly #provenReaders = new Set<object>();

  /** Replaces the reservation of a reader, and returns the fraction of `bytes` that it gets. */
  reserve(reader: object, bytes: number): number {
    const pageCount = (this.#reservations.get(reader)?.pageCount ?? 0) + 1;
    this.release(reader);
    if (pageCount > PROVEN_PAGES && this.#provenReaders.size < MAX_PROVEN_READERS) this.#provenReaders.add(reader);
    const maxBytes = getCeiling("replayPages");
    const share = Math.min(Math.floor(maxBytes / (this.#reservations.size + 1)), maxBytes - this.#reservedBytes);
    const minBytes = this.#reservedBytes < 2 * maxBytes ? MIN_PAGE_BYTES : MIN_OVERDRAWN_PAGE_BYTES;
    const granted = this.#provenReaders.has(reader) ? bytes : Math.min(bytes, Math.max(minBytes, share));
    this.#reservations.set(reader, { bytes: granted, pageCount });
    this.#reservedBytes += granted;
    return granted / bytes;
  }

  /** Releases the reservation of a reader, if it has one. */
  release(reader: object): void {
    this.#reservedBytes -= this.#reservations.get(reader)?.bytes ?? 0;
    this.#reservations.delete(reader);
    this.#provenReaders.delete(reader);
  }
}
