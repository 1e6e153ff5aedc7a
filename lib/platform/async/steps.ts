/**
 * Synchronous work that runs in steps, so that a server can serve its other clients in between. A generator costs less
 * for each step than an `await` does. A step ends after a count of items, so the steps are the same on each machine.
 *
 * @module
 */

/** A task that yields after each step. Other processes may commit between two steps of a query without a snapshot. */
export type Steps<Result = void> = Generator<undefined, Result>;

/** Number of rows, or of topics, in a long step. It takes a few milliseconds at most. No result depends on this. */
export const STEP_SIZE = 256;

/** Number of short steps that take as long as a long one. A short step is, say, a statement that reads few rows. */
export const SHORT_STEPS_PER_LONG = 32;

/** Ends a long step. It counts as several, so that a caller can bound its work by the number of steps. */
export function* endLongStep(): Steps {
  for (let count = 0; count < SHORT_STEPS_PER_LONG; count++) yield;
}

/** Yields a list in parts for one long step each. */
export function* splitIntoSteps<Item>(items: Iterable<Item>): Generator<Item[]> {
  let part: Item[] = [];
  for (const item of items) {
    if (part.push(item) < STEP_SIZE) continue;
    yield part;
    part = [];
  }
  if (part.length > 0) yield part;
}

/** Runs a query without pauses. */
export function runToEnd<Result>(query: Steps<Result>): Result {
  for (;;) {
    const step = query.next();
    if (step.done) return step.value;
  }
}

/** Runs a query for the time of some long steps. Returns `undefined` if it has not ended; it can then go on. */
export function runBriefly<Result>(query: Steps<Result>, longSteps: number): Result | undefined {
  for (let count = 0; count < longSteps * SHORT_STEPS_PER_LONG; count++) {
    const step = query.next();
    if (step.done) return step.value;
  }
}

/** Runs two queries in turn, and returns the result of the one that ends first. That takes twice its time at most. */
export function* race<First, Second>(first: Steps<First>, second: Steps<Second>): Steps<First | Second> {
  for (;;) {
    for (const query of [first, second]) {
      const step = query.next();
      if (step.done) return step.value;
      yield;
    }
  }
}
