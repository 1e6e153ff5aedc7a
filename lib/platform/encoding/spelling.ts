/**
 * Suggests the right name for a misspelt one.
 *
 * @module
 */

/**
 * Finds the name that a user probably meant.
 *
 * @param input the misspelt name
 * @returns the nearest name; `undefined` if none is near
 */
export function findClosestMatch(input: string, names: readonly string[]): string | undefined {
  const lowercase = input.toLowerCase();
  const [best] = names
    .map((name) => ({
      name,
      distance: lowercase !== "" && name.toLowerCase().startsWith(lowercase)
        ? 0
        : editDistance(lowercase, name.toLowerCase()),
    }))
    .filter(({ name, distance }) => distance <= Math.max(1, Math.floor(name.replace(/^-+/, "").length / 3)))
    .sort((a, b) => a.distance - b.distance);
  return best?.name;
}

/** Computes the restricted Damerau-Levenshtein distance. */
function editDistance(from: string, to: string): number {
  let beforeLast: number[] = [];
  let last = Array.from({ length: to.length + 1 }, (_, i) => i);
  for (let i = 1; i <= from.length; i++) {
    const row = [i];
    for (let j = 1; j <= to.length; j++) {
      const same = from[i - 1] === to[j - 1];
      row[j] = Math.min(last[j] + 1, row[j - 1] + 1, last[j - 1] + (same ? 0 : 1));
      const swapped = i > 1 && j > 1 && from[i - 1] === to[j - 2] && from[i - 2] === to[j - 1];
      if (swapped) row[j] = Math.min(row[j], beforeLast[j - 2] + 1);
    }
    [beforeLast, last] = [last, row];
  }
  return last[to.length];
}
