/**
 * The names that people write in place of an option of a subscription. To ignore one would leave a subscriber waiting
 * for events that never come, so each interface refuses them.
 *
 * @module
 */

/** An option, by its name in a URL and in a `__subscribe`. */
type SubscriptionOption = "topic" | "replay" | "since" | "after" | "until";

/** What an option takes, and its near misses in lower case, without `_` and `-`. */
interface OptionEntry {
  readonly name: SubscriptionOption;
  readonly expected: string;
  readonly nearMisses: RegExp;
}

/** The near misses are the words of the library, of `ollie sub`, and of other brokers. */
const OPTIONS: readonly OptionEntry[] = [
  { name: "topic", expected: "a filter", nearMisses: /^(?:topic|filter)s?$/ },
  {
    name: "replay",
    expected: "all, latest, retained or a number of events",
    nearMisses: /^(?:replay|from|start|begin|from(?:start|beginning)|last|tail|history|rewind|latest|retained)$/,
  },
  {
    name: "since",
    expected: "a length of time such as 10m, or a time",
    nearMisses: /^(?:since|(?:since|from|start)(?:time|date|at))$/,
  },
  {
    name: "after",
    expected: "a position, or the id of an event",
    nearMisses: /^(?:after|(?:after|since|last|lastevent)id|cursor|offset|position|resume(?:from|after)?)$/,
  },
  { name: "until", expected: "now, or a time", nearMisses: /^(?:until|to|(?:until|to|end|stop)(?:time|date|at))$/ },
];

/** Returns the option that an unknown name probably means, and what it takes; `undefined` if it is not near any. */
export function findIntendedOption(name: string): Omit<OptionEntry, "nearMisses"> | undefined {
  const letters = name.toLowerCase().replace(/[-_]/g, "");
  return OPTIONS.find(({ nearMisses }) => nearMisses.test(letters));
}
