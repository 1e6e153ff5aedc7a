/**
 * Group commit: the changes that arrive during one transaction share the next one, and its sync. A change is a command,
 * which is plain data, so that another thread can commit it.
 *
 * @module
 */
import { queueMacrotask } from "../async/event_loop.ts";
import { Queue } from "../async/queue.ts";
import { BusError } from "../errors/bus_error.ts";

/** Maximum number of commands in a transaction, and the bytes after which it takes no more. It holds the lock. */
const MAX_TRANSACTION_COMMANDS = 1000;
const MAX_TRANSACTION_BYTES = 1024 * 1024;

/** The parameters of a method. */
export type Arguments<Method> = Method extends (...args: infer Args) => unknown ? Args : never;

/** The awaited result of a method. */
export type Returned<Method> = Method extends (...args: never) => infer Result ? Awaited<Result> : never;

/** A call of a method, as data. */
export type Command = readonly [method: PropertyKey, ...args: unknown[]];

/** Commands that are stored together, or not at all. */
export interface Transaction {
  readonly commands: readonly Command[];
  /** Whether the commit waits for the disk. */
  readonly sync: boolean;
}

/** The result of a command, or the reason why it was refused. */
export type Outcome = { readonly result: unknown } | { readonly refusal: Pick<BusError, "code" | "message"> };

/** Calls a method. The compiler has checked the call where the command was made. */
export function applyCommand(target: object, [method, ...args]: Command): unknown {
  return Reflect.apply(Reflect.get(target, method), target, args);
}

/** Applies the commands of a transaction. Each may refuse with a `BusError`, before it changes anything. */
export function applyCommands(target: object, commands: readonly Command[]): Outcome[] {
  return commands.map((command) => {
    try {
      return { result: applyCommand(target, command) };
    } catch (error) {
      // Any other failure may come after a change, and must undo the transaction.
      if (!(error instanceof BusError && ["invalid", "not-found", "conflict"].includes(error.code))) throw error;
      return { refusal: { code: error.code, message: error.message } };
    }
  });
}

/** Options of a command. */
export interface CommandOptions {
  /** Whether its transaction waits for the disk. `@default {true}` */
  readonly sync?: boolean;
  /** The size of its payload. `@default {0}` */
  readonly bytes?: number;
}

interface PendingCommand extends Required<CommandOptions> {
  build(): Command;
  resolve(result: unknown): void;
  reject(error: unknown): void;
}

/**
 * Commits commands in their order. If a transaction fails, so do the commands that wait behind it.
 *
 * @typeParam Target The object whose methods the commands call.
 */
export class CommitQueue<Target> {
  /** The loop that commits, while commands wait. It does not reject. */
  running: Promise<void> | undefined;
  readonly #commit: (transaction: Transaction) => Promise<readonly Outcome[]>;
  readonly #pending = new Queue<PendingCommand>();

  constructor(commit: (transaction: Transaction) => Promise<readonly Outcome[]>) {
    this.#commit = commit;
  }

  /**
   * Calls a method in the next transaction, and resolves once that is stored.
   *
   * @param args If this is a function, it returns the arguments just before that transaction.
   */
  run<Method extends keyof Target>(
    method: Method,
    args: Arguments<Target[Method]> | (() => Arguments<Target[Method]>),
    { sync = true, bytes = 0 }: CommandOptions = {},
  ): Promise<Returned<Target[Method]>> {
    return new Promise((resolve, reject) => {
      const build = (): Command => [method, ...Array.isArray(args) ? args : args()];
      this.#pending.push({ build, sync, bytes, resolve, reject });
      this.running ??= this.#commitAll();
    });
  }

  async #commitAll(): Promise<void> {
    // The other commands of this turn of the event loop can then join the first transaction.
    await new Promise<void>(queueMacrotask);
    let nextTurn: Promise<void> | undefined;
    while (this.#pending.size > 0) {
      const batch = this.#takeBatch();
      try {
        const commands = batch.map(({ build }) => build());
        const outcomes = await this.#commit({ commands, sync: batch.some(({ sync }) => sync) });
        for (const [at, outcome] of outcomes.entries()) {
          if ("result" in outcome) batch[at].resolve(outcome.result);
          else batch[at].reject(new BusError(outcome.refusal.code, outcome.refusal.message));
        }
      } catch (error) {
        for (const { reject } of batch) reject(error);
        for (let command; (command = this.#pending.shift()) !== undefined;) command.reject(error);
      }
      if (this.#pending.size === 0) break;
      // A writer in this thread would starve timers and sockets. With another thread, that turn has passed already.
      await nextTurn;
      nextTurn = new Promise(queueMacrotask);
    }
    this.running = undefined;
  }

  #takeBatch(): PendingCommand[] {
    const batch: PendingCommand[] = [];
    for (let bytes = 0; bytes < MAX_TRANSACTION_BYTES && batch.length < MAX_TRANSACTION_COMMANDS;) {
      const command = this.#pending.shift();
      if (command === undefined) break;
      batch.push(command);
      bytes += command.bytes;
    }
    return batch;
  }
}
