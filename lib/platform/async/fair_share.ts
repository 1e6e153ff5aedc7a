/**
 * Shares the event loop fairly among the clients of a server, as Kafka's request quota does (KIP-124).
 *
 * Each connection pays for its time from an {@linkcode Account}. All connections of a restricted user have the same
 * one. Accounts take turns, however many tasks each has, and one that has used more than its share sits out. A task
 * inherits its {@linkcode Client} across `await`, so a loop need not know for whom it runs:
 *
 * | a loop that works for | checks                    | and then awaits             |
 * | --------------------- | ------------------------- | --------------------------- |
 * | its caller alone      | {@linkcode isTurnOver}    | {@linkcode waitForTurn}     |
 * | all clients           | `isTimeSliceOver`         | `yieldToEventLoop`          |
 *
 * The second pair ignores accounts, so a shared loop never sits out with the client that happened to start it. If a
 * shared task calls code of the first kind, such as a subscription, start it with {@linkcode runForAll}.
 *
 * @example
 * ```ts
 * import { Account, Client, isTurnOver, runFor, waitForTurn } from "./fair_share.ts";
 *
 * const ann = new Account(0.5);
 * await runFor(new Client(ann), async () => {
 *   for (let step = 0; step < 1000; step++) if (isTurnOver()) await waitForTurn();
 * });
 * ```
 *
 * @module
 */
import { type AsyncStorage, getNodeProcess, loadBuiltinModule } from "../runtime/node.ts";
import { realTime } from "../time/clock.ts";
import { unwrapFake } from "../time/fake_timers.ts";
import { hasWaitingTasks, isTimeSliceOver, queueTimeSlice, TIME_SLICE_MS, yieldToEventLoop } from "./event_loop.ts";
import { Queue } from "./queue.ts";
import { sleep } from "./timers.ts";

/** Time by which an account may be ahead of its share, in milliseconds. */
const BURST_MS = 20;

/** Time that the waiting accounts divide, and then their tasks, in milliseconds. So short tasks finish soon. */
const ROUND_MS = 20;

/** Shortest turn, in milliseconds. The events of a turn leave in one write, which takes longer than all else. */
const MIN_TURN_MS = 0.25;

/** Length of a turn after {@linkcode waitForLongTurn}, in milliseconds. */
const LONG_TURN_MS = 10;

/**
 * Maximum length of a short turn, in milliseconds. The longer turns of all limited accounts divide one share. Otherwise
 * a few accounts could fill the loop with them.
 */
const MAX_SHORT_TURN_MS = 2 * TIME_SLICE_MS;

/** The limited accounts that have yet to earn a longer turn. */
const longTurnDebtors = /* @__PURE__ */ new Set<Account>();

/** An account that is charged for the event loop time of its clients. */
export class Account {
  /** Resolves at the last turn that a task awaits, unless the account is limited. */
  lastTurn: Promise<void> = Promise.resolve();
  readonly #share: number;
  readonly #onThrottled: (() => void) | undefined;
  /** When the account will have earned the time that it has used, on the clock of `realTime.now()`. */
  #paidAt = 0;
  /** How long the account has sat out since the last call of `onThrottled`, in milliseconds. */
  #unreportedMs = 0;

  /**
   * @param share the fraction of the time that the account may use
   * @param onThrottled called each time the account has been suspended for another second
   */
  constructor(share = 1, onThrottled?: () => void) {
    this.#share = share;
    this.#onThrottled = onThrottled;
  }

  /** Whether the account has less than the whole loop. Its tasks then run only in its turns, which are timed. */
  get isLimited(): boolean {
    return this.#share < 1;
  }

  /** How long the account must sit out, in milliseconds; 0 or less if it need not. */
  get debtMs(): number {
    return this.#paidAt - BURST_MS - realTime.now();
  }

  /** Waits while the account earns some milliseconds. */
  async sitOut(debtMs: number): Promise<void> {
    await sleep(debtMs);
    // Any client meets a slow moment of the server now and then.
    if ((this.#unreportedMs += debtMs) < 1000) return;
    this.#unreportedMs = 0;
    this.#onThrottled?.();
  }

  /** Charges a turn that has just ended. */
  chargeTurn(startedAt: number): void {
    let elapsedMs = realTime.now() - startedAt;
    if (elapsedMs > MAX_SHORT_TURN_MS) {
      for (const debtor of longTurnDebtors) if (debtor.#paidAt < startedAt) longTurnDebtors.delete(debtor);
      elapsedMs *= longTurnDebtors.add(this).size;
    }
    this.#paidAt = Math.max(this.#paidAt, startedAt) + elapsedMs / this.#share;
  }
}

/** A connection or a request. A login changes its account, also for the tasks that are under way. */
export class Client {
  /** The account that no other client shares. */
  readonly ownAccount: Account = new Account();
  /** The account that pays for the tasks of the client. */
  account: Account;

  /** @param account the account until a login; by default the client's own */
  constructor(account?: Account) {
    this.account = account ?? this.ownAccount;
  }
}

/**
 * The storage of the running task's client. It is created for the first client, so that other programs do not load it.
 * A browser has none.
 */
let storage: AsyncStorage<Client | undefined> | undefined;

/** Returns the client that the running task works for, if any. */
export function getClient(): Client | undefined {
  return storage?.getStore();
}

/** Runs a task, and all tasks that it starts, for a client. */
export function runFor<Result>(client: Client, task: () => Result): Result {
  if (!("process" in globalThis)) return task();
  if (storage === undefined) {
    // A microtask may create the storage while the module loads.
    const { AsyncLocalStorage } = loadBuiltinModule("node:async_hooks");
    storage ??= new AsyncLocalStorage();
  }
  return storage.run(client, task);
}

/** Runs a task that several clients may wait for, apart from the account of its caller. */
export function runForAll<Result>(task: () => Result): Result {
  return storage === undefined ? task() : storage.run(undefined, task);
}

/** The account of the tasks without a client, where they wait among those of clients. */
const serverAccount = /* @__PURE__ */ new Account();

/** Waiting tasks. Their accounts take turns, and the tasks of one account keep their order. */
export class FairQueue {
  readonly #tasks = new Map<Account, Queue<() => void>>();
  readonly #readyAccounts = new Queue<Account>();

  /** Number of accounts whose tasks wait and may resume. */
  get size(): number {
    return this.#readyAccounts.size;
  }

  /** Whether no task waits, not even one of an account that sits out. */
  get isEmpty(): boolean {
    return this.#tasks.size === 0;
  }

  /** Resolves when {@linkcode resumeNext} reaches the running task. */
  wait(): Promise<void> {
    return new Promise((resolve) => this.push(resolve));
  }

  /** Adds a function that resumes the running task. */
  push(resume: () => void): void {
    const account = getClient()?.account ?? serverAccount;
    const tasks = this.#tasks.get(account) ?? new Queue();
    if (tasks.size === 0) {
      this.#tasks.set(account, tasks);
      this.#readyAccounts.push(account);
    }
    tasks.push(resume);
  }

  /** Resumes the oldest task of the next account. Returns that account, and how many tasks it had. */
  resumeNext(): { readonly account: Account; readonly taskCount: number } | undefined {
    const account = this.#readyAccounts.shift();
    const tasks = account && this.#tasks.get(account);
    if (account === undefined || tasks === undefined) return undefined;
    const taskCount = tasks.size;
    tasks.shift()?.();
    if (tasks.size === 0) this.#tasks.delete(account);
    else this.#readyAccounts.push(account);
    return { account, taskCount };
  }

  /**
   * Takes the next accounts out of the queue while they are in debt.
   *
   * @param minDebtMs the minimum time for which each limited account is suspended; 0 or less for none
   * @param onReturn called when an account returns to the queue
   */
  suspendDebtors(minDebtMs: number, onReturn: () => void): void {
    while (this.#readyAccounts.first?.isLimited) {
      const account = this.#readyAccounts.first;
      const debtMs = Math.max(account.debtMs, minDebtMs);
      if (debtMs <= 0) return;
      this.#readyAccounts.shift();
      account.sitOut(debtMs).then(() => this.#readyAccounts.push(account)).then(onReturn);
    }
  }
}

const shortTurns = /* @__PURE__ */ new FairQueue();
const longTurns = /* @__PURE__ */ new FairQueue();

/** The turn that is under way. It ends on the clock of `realTime.now()`. */
let turn: { readonly account: Account; readonly endsAt: number } | undefined;

/**
 * When the next long turn may begin while short ones wait, or for a limited account, on the clock of
 * `realTime.now()`.
 */
let nextLongTurnAt = 0;

let isDispatching = false;

/**
 * Whether the running task must await {@linkcode waitForTurn} before its next step. Outside a turn, it may use the rest
 * of the time slice, unless its account is limited.
 */
export function isTurnOver(): boolean {
  const account = getClient()?.account ?? serverAccount;
  if (account === turn?.account) return realTime.now() >= turn.endsAt;
  return account.isLimited || isTimeSliceOver();
}

/** Waits for the next turn of the running task's account. Then do one step without checking again. */
export function waitForTurn(): Promise<void> {
  const account = getClient()?.account;
  if (account === undefined) return yieldToEventLoop();
  // Such an account takes turns with the shared loops, too. So live events slow down until its replay has caught up.
  if (!account.isLimited) return account.lastTurn = account.lastTurn.then(yieldToEventLoop);
  realTime.queueMicrotask(dispatchTurns);
  return shortTurns.wait();
}

/**
 * Waits for a turn for a step of several milliseconds that cannot be divided, such as the parsing of a megabyte. Such
 * turns take half of the time at most while short ones wait. So a short request does not wait for the long steps of all
 * other clients.
 */
export function waitForLongTurn(): Promise<void> {
  realTime.queueMicrotask(dispatchTurns);
  return longTurns.wait();
}

/** Whether a task waits for its turn, or the turns have yet to end. That can be so even after a server has closed. */
export function hasWaitingTurns(): boolean {
  return isDispatching || !shortTurns.isEmpty || !longTurns.isEmpty;
}

/** Minimum bytes of a message or payload that takes a millisecond or more to read or write. */
export const LARGE_MESSAGE_BYTES = 32 * 1024;

/**
 * Waits for a turn long enough to encode a large event. Thousands of clients may get room for their next event
 * at the same moment. So after each wait, call this again until it returns `undefined`. Then encode the event at once.
 *
 * @param bytes length of the event's payload
 * @returns `undefined` if there is time now
 */
export function yieldBeforeEncoding(bytes: number): Promise<void> | undefined {
  return bytes > LARGE_MESSAGE_BYTES && isTurnOver() ? waitForLongTurn() : undefined;
}

/**
 * Waits for a turn in which to load a large event for a client, and to encode it. With only the rest of a turn, each of
 * a thousand clients could load its event, and then hold it until its next turn. Do not check again after the wait.
 *
 * @param bytes length of the event's payload
 * @returns `undefined` if there is no need to wait
 */
export function yieldBeforeLoading(bytes: number): Promise<void> | undefined {
  if (bytes <= LARGE_MESSAGE_BYTES || getClient() === undefined) return undefined;
  return longTurns.size > 0 || isTurnOver() ? waitForLongTurn() : undefined;
}

/** Resolves after the running task. That may pass through many promises, and Node's next tick comes after all of them. */
export function waitForNextTick(): Promise<void> {
  return new Promise(storage === undefined ? queueTimeSlice : unwrapFake("nextTick", getNodeProcess().nextTick));
}

/** Runs turns in time slices, for as long as tasks wait. */
async function dispatchTurns(): Promise<void> {
  if (isDispatching) return;
  isDispatching = true;
  for (;;) {
    // Check only in the next slice. A task that waits for a commit is back by then, and continues the same burst.
    // Otherwise each of its turns would begin a new one, which never gets long enough for a poll for I/O.
    await new Promise<void>(queueTimeSlice);
    if (shortTurns.size + longTurns.size === 0) break;
    const sliceEnd = realTime.now() + TIME_SLICE_MS;
    do await runTurn(shortTurns); while (shortTurns.size > 0 && realTime.now() < sliceEnd);
    const isIdle = shortTurns.size === 0 && !hasWaitingTasks();
    if (isIdle || realTime.now() >= nextLongTurnAt) await runTurn(longTurns);
  }
  isDispatching = false;
}

async function runTurn(queue: FairQueue): Promise<void> {
  // Another client may wait for its disk or its socket, and not for a turn.
  queue.suspendDebtors(queue === longTurns ? nextLongTurnAt - realTime.now() : 0, dispatchTurns);
  const accountCount = queue.size;
  const next = queue.resumeNext();
  if (next === undefined) return;
  const { account, taskCount } = next;
  const startedAt = realTime.now();
  const shortTurnMs = Math.max(MIN_TURN_MS, Math.min(TIME_SLICE_MS, ROUND_MS / accountCount) / taskCount);
  turn = { account, endsAt: startedAt + (queue === longTurns ? LONG_TURN_MS : shortTurnMs) };
  await waitForNextTick();
  turn = undefined;
  if (queue === longTurns) nextLongTurnAt = 2 * realTime.now() - startedAt;
  if (account.isLimited) account.chargeTurn(startedAt);
}
