/**
 * The filters of a command line.
 *
 * `color/#` and `color*` are valid filters that match only themselves. A user nearly always means a pattern, and would
 * wait for ever. So the command line refuses them, unless a backslash comes first.
 *
 * @module
 */
import { toFilterList } from "../../core/filter/filter.ts";
import { quoteShellWord } from "../../platform/encoding/printable.ts";
import { UsageError } from "../errors.ts";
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
 * @throws {UsageError} If a filter has a wildcard of another program.
 * @throws {FilterError} If a filter is invalid.
 */
export function parseFilters(texts: readonly string[]): readonly string[] {
  return toFilterList(texts.length === 0 ? ">" : texts.map(parseFilter));
}

/**
 * Reads one filter. The caller checks that it is valid.
 *
 * @throws {UsageError} If the filter has a wildcard of another program.
 */
export function parseFilter(text: string): string {
  const hint = explainForeignWildcard(text.replace(/^\\+/, ""));
  if (hint === undefined) return text;
  if (text.startsWith("\\")) return text.slice(1);
  throw new UsageError(`${hint}, or '\\${text}' for a topic of that name`);
}

/**
 * Explains a filter that has a wildcard of MQTT or of a shell.
 *
 * @returns the mistake and the right filter; `undefined` if there is no such wildcard
 */
export function explainForeignWildcard(filter: string): string | undefined {
  const describeMistake = (wildcard: string) =>
    `in the filter ${JSON.stringify(filter)}, ${wildcard} is not a wildcard`;
  const levels = filter.split(/[./]/);
  const mqttWildcard = levels.find((level) => level === "+" || level === "#");
  if (mqttWildcard !== undefined) {
    // As the MQTT server does, write an empty level as `%`.
    const segments = levels.map((level, index) =>
      level === "#" && index === levels.length - 1 ? ">" : level === "#" || level === "+" ? "*" : level || "%"
    );
    return `${describeMistake(mqttWildcard)}: topics have dots, * is one segment and > is the rest; ` +
      `write '${segments.join(".")}'`;
  }
  if (!/[^.:]\*|\*[^.]/.test(filter)) return undefined;
  return `${describeMistake("*")}: it is one only as a whole segment, or after a colon; ` +
    "write a filter such as 'color.*'";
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
