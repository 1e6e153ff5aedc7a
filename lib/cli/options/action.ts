/**
 * The operands of `ollie jobs` and `ollie later`: an action, the BUS and ids, of which the first two may be left out.
 *
 * @module
 */
import { parseChoice } from "./args.ts";
import { mayBeBus, parseBusOperand } from "./bus.ts";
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

/**
 * Adds the default bus to operands that begin with an id: a word without a slash or a scheme that names no directory.
 *
 * @throws {UsageError} If there is no default bus.
 */
export function prependDefaultBus(operands: readonly string[]): readonly string[] {
  return operands.length === 0 || mayBeBus(operands[0]) ? operands : [parseBusOperand(undefined), ...operands];
}
