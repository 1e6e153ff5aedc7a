/**
 * Starts the handlers of a process one after the other, so that those which block do not add up to one long stall.
 *
 * Each handler gets a macrotask, since the one before it may block after an `await`. Quick handlers share a turn of
 * the event loop, and return together. So their answers still share a commit, or a message to a hub.
 *
 * @module
 */
import { scheduleImmediate } from "../../platform/async/event_loop.ts";
import { realTime } from "../../platform/time/clock.ts";

/** Time after which no further handler begins in a turn, in milliseconds. */
const TURN_MS = 20;

/** The handlers that begin in one turn of the event loop. */
class Turn {
  static current: Turn | undefined;
  /** Resolves when each of the handlers has had its macrotask. */
  readonly started = Promise.withResolvers<void>();
  /** Resolves when the next turn may begin. */
  readonly ended = Promise.withResolvers<void>();
  /** Whether a second handler has come. */
  isShared = false;
  readonly #deadline = realTime.now() + TURN_MS;
  #pendingCount = 0;

  constructor() {
    this.#extend();
  }

  get isOver(): boolean {
    return realTime.now() > this.#deadline;
  }

  /** Waits for a macrotask behind the handlers that came before, unless the turn is only waiting for its timer. */
  join(): Promise<void> | undefined {
    if (this.#pendingCount === 0) return undefined;
    this.isShared = true;
    const macrotask = new Promise<void>(scheduleImmediate);
    this.#extend();
    return macrotask;
  }

  /** Keeps the turn open until the macrotasks that are scheduled now have run. */
  #extend(): void {
    this.#pendingCount++;
    scheduleImmediate(() => {
      if (--this.#pendingCount > 0) return;
      this.started.resolve();
      // WORKAROUND(Deno 2.9.6): Deno polls for I/O before a timer, but not before each macrotask.
      if (this.isOver && this.isShared) realTime.setTimeout(() => this.#end());
      else this.#end();
    });
  }

  #end(): void {
    Turn.current = undefined;
    this.ended.resolve();
  }
}

/** Calls a handler once those before it have begun. If they have blocked, timers and I/O come first. */
export async function runHandlerInTurn<Result>(handle: () => Promise<Result>): Promise<Result> {
  for (let earlier; (earlier = Turn.current) !== undefined;) {
    await earlier.join();
    if (!earlier.isOver) break;
    await earlier.ended.promise;
  }
  const turn = Turn.current ??= new Turn();
  const result = await handle();
  if (turn.isShared) await turn.started.promise;
  return result;
}
