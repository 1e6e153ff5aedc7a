/** Lets a file of tests/slow run a quick test on its further cases, such as more seeds or a slower store. */

let isSlow = false;

/** Gives the slow cases to the files that are imported afterwards. They keep the checks for leaks. */
export function useSlowCases(): void {
  isSlow = true;
  Deno.test.sanitizer({ ops: true, resources: true });
}

/** Returns the cases, or the number of runs, for the quick tests or for tests/slow. */
export function chooseCases<const Quick, const Slow>(cases: { quick: Quick; slow: Slow }): Quick | Slow {
  return isSlow ? cases.slow : cases.quick;
}
