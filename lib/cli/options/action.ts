/**
 * The first operand of `ollie jobs` and `ollie later`, which is an action or already the BUS.
 *
 * @module
 */
import { parseChoice } from "./args.ts";
import { mayBeBus } from "./bus.ts";
import type { Choices } from "./command.ts";

/**
 * Separates the action from the other operands.
 *
 * @throws {UsageError} If the first operand is neither an action nor a bus. The error names the actions.
 */
export function splitAction<Actions extends Choices>(
  actions: Actions,
  operands: readonly string[],
): [action: keyof Actions & string | undefined, rest: readonly string[]] {
  const [first, ...rest] = operands;
  const isAction = first !== undefined && (Object.hasOwn(actions, first) || !mayBeBus(first));
  return isAction ? [parseChoice(actions, first, "ACTION"), rest] : [undefined, operands];
}
