/**
 * The filters of a command line.
 *
 * @module
 */
import { toFilterList } from "../../core/filter/filter.ts";
import { unescapeFilter } from "../../core/filter/foreign_wildcard.ts";
import { quoteShellWord } from "../../platform/encoding/printable.ts";
import { checkOperands } from "./args.ts";
import { looksLikeBus, parseBusOperand } from "./bus.ts";
import type { Option } from "./command.ts";

/** The names of `ollie pub --topic`, which `mosquitto_sub` has for its filters, too. */
export const TOPIC_ALIASES = ["-t", "--topic"] as const;

/** `--event`, without its help. */
export const FILTER_OPTION = {
  short: "e",
  aliases: TOPIC_ALIASES,
  value: "FILTER",
  many: true,
} as const satisfies Partial<Option>;

/**
 * Reads the values of an option that takes filters.
 *
 * @returns the filters; without any, the filter that matches every topic
 * @throws {FilterError} If a filter is invalid, or has a wildcard of another program.
 */
export function parseFilters(texts: readonly string[]): readonly string[] {
  return toFilterList(texts.length === 0 ? ">" : texts.map(unescapeFilter));
}

/**
 * Returns the address of the BUS. Refuses a topic beside it or in its place, where `nats sub` has one.
 *
 * @param commandName the program and subcommand, such as `ollie sub`
 * @param operands the subcommand's operands; only one is allowed
 * @param defaultAddress the address if neither an operand nor the variable names one
 * @throws {UsageError} If an operand is not a bus. The message has the right command line.
 */
export function parseSoleBusOperand(commandName: string, operands: readonly string[], defaultAddress?: string): string {
  const bus = operands.find(looksLikeBus) ?? operands[0] ?? "";
  const topics = operands.toSpliced(operands.indexOf(bus), 1).map((topic) => `-t ${quoteShellWord(topic)}`);
  checkOperands(operands, 1, `to choose topics, write ${commandName} ${topics.join(" ")} ${quoteShellWord(bus)}`);
  return parseBusOperand(operands[0], { defaultAddress, hint: `for a topic, write -t ${quoteShellWord(bus)}` });
}
