/**
 * Divides the time of the event loop among all work in the process.
 *
 * Ten thousand clients can each ask for some milliseconds of work at once, and one client for seconds. A server must
 * answer the other clients meanwhile. So work looks between its steps whether the turn of the event loop is over, and
 * then waits for the next one. Each turn has some milliseconds of work, however many clients ask for it.
 *
 * Work that waits is resumed in its order. The more functions wait, the less time each of them has in a row, so short
 * work is soon done. New work begins at once while its turn has time left. A step that takes milliseconds and cannot be
 * divided, such as the parsing of a megabyte, waits for {@linkcode nextLongTurn}.
 *
 * @example
 * ```ts
 * import { isTurnOver, nextTurn } from "./event_loop.ts";
 *
 * async function sum(numbers: Iterable<number>): Promise<number> {
 *   let sum = 0;
 *   for (const number of numbers) {
 *     if (isTurnOver()) await nextTurn();
 *     sum += number;
 *   }
 *   return sum;
 * }
 * ```
 *
 * @module
 */
import { MacrotaskQueue } from "./macrotask.ts";
import { Queue } from "./queue.ts";

/** Time in one turn for work that has waited, in milliseconds. New work has as much, or up to twice that. */
const TURN_MS = 2;

/** Time until {@linkcode isTurnOver} returns `true` for work that has waited for a long turn, in milliseconds. */
const LONG_MS = 10;

/** Maximum time in which turns follow one another before the process looks for input, in milliseconds. */
const ROW_MS = 6;

const macrotasks = new MacrotaskQueue(ROW_MS);

/** Functions that resume waiting work. The work that has waited longest comes first. */
const waiting = new Queue<() => void>();

/** The same for work that has a long step to do. */
const waitingLong = new Queue<() => void>();

/** When the next long step may begin while other work waits, on the clock of `performance.now()`. */
let longAt = 0;

/** When the present work has to wait, on the clock of `performance.now()`. */
let end = 0;

/** Whether the next turn is about to begin. */
let isScheduled = false;

/**
 * Whether the time of this turn is over. If so, wait for {@linkcode nextTurn}, then do one step without asking again:
 * while much work waits, there is only time for one step. The question takes 0.1 µs, so very short steps are done
 * several at a time.
 */
export function isTurnOver(): boolean {
  const now = performance.now();
  if (now < end) return false;
  if (isScheduled) return true;
  // This may be a new turn, so grant more time. If it is still the old turn, `isScheduled` will be set when the work
  // asks again.
  end = now + TURN_MS;
  schedule();
  return false;
}

/** Waits for the next turn, after all work that waits already. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    waiting.push(resolve);
    if (!isScheduled) schedule();
  });
}

/**
 * Waits for a turn with time for a step of several milliseconds. Such steps wait in a queue of their own, and take half of
 * the time at most while other work waits. So a short request does not wait for the long steps of all other clients.
 */
export function nextLongTurn(): Promise<void> {
  return new Promise((resolve) => {
    waitingLong.push(resolve);
    if (!isScheduled) schedule();
  });
}

/** Whether no work waits. */
function isIdle(): boolean {
  return waiting.size === 0 && waitingLong.size === 0;
}

function schedule(): void {
  isScheduled = true;
  macrotasks.next(resumeSome);
}

async function resumeSome(): Promise<void> {
  const turnEnd = performance.now() + TURN_MS;
  for (let now; waiting.size > 0 && (now = performance.now()) < turnEnd;) {
    end = Math.min(turnEnd, now + TURN_MS / waiting.size);
    waiting.shift()?.();
    // The work goes on before this function does.
    await undefined;
  }
  if (waitingLong.size > 0 && (waiting.size === 0 || performance.now() >= longAt)) {
    const began = performance.now();
    // The step may ask whether the turn is over.
    end = began + LONG_MS;
    waitingLong.shift()?.();
    // The work may pass through some async functions before it does the step. But all of that is done before the next
    // macrotask.
    await new Promise<void>((resolve) => macrotasks.next(resolve));
    const now = performance.now();
    longAt = now + (now - began);
  }
  isScheduled = false;
  if (isIdle()) return;
  schedule();
  // New work does not wait for all other work.
  end = performance.now() + TURN_MS;
}
