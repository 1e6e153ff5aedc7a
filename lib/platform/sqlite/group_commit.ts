/**
 * Group commit on the event loop: the changes of one turn share a transaction and its sync. Those that arrive during
 * that sync share the next.
 *
 * @module
 */
import { queueMacrotask } from "../async/event_loop.ts";
import { BusError } from "../errors/bus_error.ts";
import { isLocked } from "./sqlite.ts";

/** Bytes after which a transaction takes no more changes. It holds the lock, and blocks the event loop. */
const MAX_TRANSACTION_BYTES = 1024 * 1024;

/** Bytes that a change of one row counts besides its payload. */
export const CHANGE_OVERHEAD_BYTES = 1024;

/** Options of a change. */
export interface ChangeOptions<Kind> {
  /**
   * The kind of the change. Changes of one kind keep their order, and fail together. The failure of one kind does not
   * fail another.
   */
  readonly kind: Kind;
  /** Whether the change's transaction waits for the disk. `@default {true}` */
  readonly sync?: boolean;
  /** The approximate bytes that the change writes. `@default {CHANGE_OVERHEAD_BYTES}` */
  readonly bytes?: number;
  /** Whether to commit without waiting for other changes. The first wait loads Node's timers. `@default {false}` */
  readonly isAlone?: boolean;
}

/** A change that waits for its transaction. */
export interface Change<Kind> extends Required<Omit<ChangeOptions<Kind>, "isAlone">> {
  /** Changes the database, in a transaction. After a rollback, it may be called again. */
  apply(): void;
}

interface PendingChange<Kind> extends Change<Kind> {
  /** Reports the result of the last call of `apply`. */
  settle(): void;
  reject(error: unknown): void;
}

/** The codes of the errors that a change throws before it has changed anything. */
const REFUSALS = ["invalid", "not-found", "conflict", "overloaded", "unknown-outcome"];

/** Runs a change that may refuse before it has changed anything. Any other error must undo the transaction. */
export function catchRefusal<Result>(change: () => Result): Result | BusError {
  try {
    return change();
  } catch (error) {
    if (error instanceof BusError && REFUSALS.includes(error.code)) return error;
    throw error;
  }
}

/** The changes that wait for one connection. */
export class CommitQueue<Kind> {
  readonly #commit: (changes: readonly Change<Kind>[]) => void | Promise<void>;
  #pending: PendingChange<Kind>[] = [];
  #isCommitting = false;

  /** @param commit applies changes in one transaction */
  constructor(commit: (changes: readonly Change<Kind>[]) => void | Promise<void>) {
    this.#commit = commit;
  }

  /** Calls a function in the next transaction, and resolves with its result once that is stored. */
  run<Result>(change: () => Result, options: ChangeOptions<Kind>): Promise<Result> {
    const { kind, sync = true, bytes = CHANGE_OVERHEAD_BYTES, isAlone = false } = options;
    return new Promise((resolve, reject) => {
      let outcome: Result | BusError;
      const apply = () => outcome = catchRefusal(change);
      const settle = () => outcome instanceof BusError ? reject(outcome) : resolve(outcome);
      this.#pending.push({ kind, sync, bytes, apply, settle, reject });
      if (!this.#isCommitting) this.#commitAll(isAlone);
    });
  }

  async #commitAll(isAlone: boolean): Promise<void> {
    this.#isCommitting = true;
    do {
      if (!isAlone) await new Promise<void>(queueMacrotask);
      let bytes = 0;
      const last = this.#pending.findIndex((change) => (bytes += change.bytes) >= MAX_TRANSACTION_BYTES);
      await this.#commitChanges(this.#pending.splice(0, last < 0 ? Infinity : last + 1));
    } while (this.#pending.length > 0);
    this.#isCommitting = false;
  }

  async #commitChanges(changes: readonly PendingChange<Kind>[]): Promise<void> {
    try {
      await this.#commit(changes);
      for (const { settle } of changes) settle();
    } catch (error) {
      const kinds = Map.groupBy(changes, ({ kind }) => kind);
      if (kinds.size > 1 && !isLocked(error)) {
        for (const sameKind of kinds.values()) await this.#commitChanges(sameKind);
        return;
      }
      for (const { kind, reject } of [...changes, ...this.#pending]) if (kinds.has(kind)) reject(error);
      this.#pending = this.#pending.filter(({ kind }) => !kinds.has(kind));
    }
  }
}
