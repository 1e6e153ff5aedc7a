/** Pseudo-random numbers from a seed, so that a failure can be repeated. */

/** Returns numbers from 0 to a limit, which is excluded. The same seed gives the same numbers. */
export function randomNumbers(seed: number): (limit: number) => number {
  let state = seed;
  return (limit) => {
    state = state * 48_271 % 2_147_483_647;
    return state % limit;
  };
}
