/**
 * The last event of each topic, by name.
 *
 * @module
 */
import { inSlices } from "../../../internal/async/event_loop.ts";
import { isLiteral } from "../../../filter/filter.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { filterInSlices, sortInSlices } from "../names/lists.ts";
import { isNameAfter, sortNames, topicOfName } from "../names/name.ts";

/** What a subscription selects. */
interface Selection {
  readonly filters: readonly string[];
  /** Whether the event with a name matches one of the filters. */
  matches(name: string): boolean;
}

/** The last events of some topics. An event takes about 250 bytes. */
export class LatestNames {
  /** By topic. The events that were added last come last, so that sorting them takes little time. */
  readonly #names = new Map<string, string>();
  /** All names in order, until another is added. */
  #sorted: Promise<readonly string[]> | undefined;

  /** Returns the last events among many. The event loop has its turns. */
  static async of(names: readonly string[]): Promise<LatestNames> {
    const latest = new LatestNames();
    await latest.addAll(names);
    return latest;
  }

  /** Number of topics. */
  get size(): number {
    return this.#names.size;
  }

  /** The names of the events, in no order. */
  get names(): Iterable<string> {
    return this.#names.values();
  }

  /** Adds an event, which replaces an earlier one of its topic. */
  add(name: string): void {
    const topic = topicOfName(name);
    const other = this.#names.get(topic);
    if (other !== undefined && !isNameAfter(name, other)) return;
    if (other !== undefined) this.#names.delete(topic);
    this.#names.set(topic, name);
    this.#sorted = undefined;
  }

  /** Adds many events. The event loop has its turns. */
  async addAll(names: readonly string[]): Promise<void> {
    await inSlices(names.length, (i) => this.add(names[i]));
  }

  /** Whether an event is the last one of its topic. */
  has(name: string): boolean {
    return this.#names.get(topicOfName(name)) === name;
  }

  /** Whether there is an event of the same topic that is the given one or a later one. */
  reaches(name: string): boolean {
    const last = this.#names.get(topicOfName(name));
    return last !== undefined && !isNameAfter(name, last);
  }

  /** Returns the names of the present events that a subscription matches, in order. The event loop has its turns. */
  async matching(selection: Selection): Promise<readonly string[]> {
    const { filters } = selection;
    if (filters.every(isLiteral)) {
      return sortNames([...new Set(filters)].flatMap((topic) => this.#names.get(topic) ?? []));
    }
    return await filterInSlices(await (this.#sorted ??= sortInSlices([...this.names])), (name) => {
      return selection.matches(name);
    });
  }
}

/** How often {@linkcode existingEvents} has been called. The calls are numbered in this way. */
let calls = 0;

/**
 * Selects the events that have not been removed. The event loop has its turns.
 *
 * @param bus the directory of the bus
 * @param names the names of events
 * @param seen the events whose files have been found, each with the number of calls until then. Calls that run at the
 * same time share this map, so that they look at each file once
 */
export async function existingEvents(
  bus: string,
  names: readonly string[],
  seen: Map<string, number> = new Map(),
): Promise<readonly string[]> {
  const call = ++calls;
  return await filterInSlices(names, (name) => {
    if ((seen.get(name) ?? 0) >= call) return true;
    if (unlessMissing(() => Deno.lstatSync(`${bus}/events/${name}`)) === undefined) return false;
    seen.set(name, calls);
    return true;
  });
}
