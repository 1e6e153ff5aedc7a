/**
 * The filters of a command line.
 *
 * `color/#` and `color*` are valid filters that match only themselves. A user nearly always means a pattern, and would
 * wait for ever. So the command line refuses them, unless a backslash comes first.
 *
 * @module
 */
import { filterList } from "../../filter/filter.ts";
import { UsageError } from "../errors.ts";
import { checkOperands } from "./args.ts";
import { busAddress, looksLikeBus, shellWord } from "./bus.ts";
import type { Option } from "./command.ts";

/** The names of `ollie pub --topic`, which `mosquitto_sub` has for its filters, too. */
export const TOPIC_NAMES = ["-t", "--topic"] as const;

/** `--event`, without its help. */
export const FILTER_OPTION = {
  short: "e",
  aliases: TOPIC_NAMES,
  value: "FILTER",
  many: true,
} as const satisfies Partial<Option>;

/**
 * Reads the values of an option that takes filters.
 *
 * @param texts as the user has written them
 * @returns the filters; without any, the filter that matches every topic
 * @throws {UsageError} If one of them has a wildcard of another program.
 * @throws {FilterError} If one of them is invalid.
 */
export function parseFilters(texts: readonly string[]): readonly string[] {
  return filterList(texts.length === 0 ? ">" : texts.map(parseFilter));
}

/**
 * Reads one filter. The caller checks that it is valid.
 *
 * @param text as the user has written it
 * @throws {UsageError} If it has a wildcard of another program.
 */
export function parseFilter(text: string): string {
  const hint = wildcardHint(text.replace(/^\\+/, ""));
  if (hint === undefined) return text;
  if (text.startsWith("\\")) return text.slice(1);
  throw new UsageError(`${hint}, or '\\${text}' for a topic of that name`);
}

/**
 * Explains a filter that has a wildcard of MQTT or of a shell.
 *
 * @param filter any text
 * @returns the mistake and the right filter; `undefined` if there is no such wildcard
 */
export function wildcardHint(filter: string): string | undefined {
  const mistake = (wildcard: string) => `in the filter ${JSON.stringify(filter)}, ${wildcard} is not a wildcard`;
  const levels = filter.split(/[./]/);
  const ofMqtt = levels.find((level) => level === "+" || level === "#");
  if (ofMqtt !== undefined) {
    // As `ollie mqtt` does, write an empty level as `%`.
    const segments = levels.map((level, at) =>
      level === "#" && at === levels.length - 1 ? ">" : level === "#" || level === "+" ? "*" : level || "%"
    );
    return `${mistake(ofMqtt)}: topics have dots, * is one segment and > is the rest; write '${segments.join(".")}'`;
  }
  if (!/[^.:]\*|\*[^.]/.test(filter)) return undefined;
  return `${mistake("*")}: it is one only as a whole segment, or after a colon; write a filter such as 'color.*'`;
}

/**
 * Returns the address of the BUS. Refuses a topic beside it or in its place, where `nats sub` has one.
 *
 * @param who the program and subcommand
 * @param operands its operands, of which it takes one
 * @param otherwise the address if neither an operand nor the variable names one
 * @throws {UsageError} If an operand is not a bus. The message has the right command line.
 */
export function onlyBus(who: string, operands: readonly string[], otherwise?: string): string {
  const bus = operands.find(looksLikeBus) ?? operands[0] ?? "";
  const topics = operands.toSpliced(operands.indexOf(bus), 1).map((topic) => `-t ${shellWord(topic)}`);
  checkOperands(operands, 1, `to choose topics, write ${who} ${topics.join(" ")} ${shellWord(bus)}`);
  return busAddress(operands[0], { otherwise, instead: `for a topic, write -t ${shellWord(bus)}` });
}
