/**
 * Finds the events that subscriptions want in a long list of names. After a server was restarted, thousands of clients
 * resume at once. If each of them looked through all events that it may have missed, they would fall behind further. So
 * the subscriptions that search at the same time share one pass.
 *
 * @module
 */
import { FilterTree } from "../../../filter/filter.ts";
import { TimeSlice, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { filterInSlices } from "./lists.ts";
import { topicOfName } from "./name.ts";

/** Number of names that a subscription looks through by itself, since that takes some microseconds. */
const FEW_NAMES = 32;

/** Searches among more names than this have passes of their own, so that the others do not wait for them. */
const MANY_NAMES = 4096;

/**
 * Subscriptions with more filters than this search one after another. With thousands of filters, it can take a minute
 * to look through a long list.
 */
const MANY_FILTERS = 100;

/** Number of steps between two looks at the clock. */
const STEPS = 10;

/** A list of names. A position stays valid when names are added, or old ones dropped. */
export interface NameList {
  /** The position after the last name. */
  readonly end: number;
  /** Returns the names from a position on, as far as the list still has them. */
  from(position: number): readonly string[];
}

/** A subscription that searches. */
export interface Searcher {
  /** Its filters. */
  readonly filters: readonly string[];
  /** Whether an event matches one of them. Throws if the subscription has ended. */
  matches(name: string): boolean;
}

/** Searches with the same filters and the same start. */
interface Search extends PromiseWithResolvers<readonly string[]> {
  readonly start: number;
  readonly filters: readonly string[];
  readonly searchers: Searcher[];
  readonly found: string[];
}

/** Searches that wait for each other: those of a pass, and those that begin meanwhile and share the next one. */
class Passes {
  readonly #list: NameList;
  /** The searches of the next pass. Those with the same start and filters are one. */
  #next = new Map<unknown, Search>();
  #isRunning = false;

  constructor(list: NameList) {
    this.#list = list;
  }

  find(start: number, searcher: Searcher): Promise<readonly string[]> {
    // It takes long to compare thousands of filters.
    const key = searcher.filters.length > MANY_FILTERS ? searcher : JSON.stringify([start, ...searcher.filters]);
    let search = this.#next.get(key);
    if (search === undefined) {
      search = {
        start,
        filters: searcher.filters,
        searchers: [],
        found: [],
        ...Promise.withResolvers<readonly string[]>(),
      };
      this.#next.set(key, search);
      if (!this.#isRunning) this.#run();
    }
    search.searchers.push(searcher);
    return search.promise;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#next.size > 0) {
      await yieldToEventLoop();
      const searches = [...this.#next.values()];
      this.#next = new Map();
      const isShared = searches.length > 1 && searches[0].filters.length <= MANY_FILTERS;
      if (isShared) await this.#pass(searches);
      else for (const search of searches) await this.#searchAlone(search);
    }
    this.#isRunning = false;
  }

  async #searchAlone({ start, searchers, resolve, reject }: Search): Promise<void> {
    for (const searcher of searchers) {
      try {
        return resolve(await findAlone(this.#list, start, searcher));
      } catch (error) {
        // This subscription has ended. Others may wait for the same events.
        if (searcher === searchers[searchers.length - 1]) reject(error);
      }
    }
  }

  /** Looks at each name once, the last one first. So a search that begins near the end does not wait for the others. */
  async #pass(searches: Search[]): Promise<void> {
    searches.sort((a, b) => b.start - a.start);
    const names = this.#list.from(searches[searches.length - 1].start);
    const offset = this.#list.end - names.length;
    let at = names.length;
    const tree = new FilterTree<Search>();
    // The pass does the work of many subscriptions, so it has more time in a turn than one of them.
    const slice = new TimeSlice();
    let steps = 0;
    const step = () => ++steps % STEPS === 0 ? slice.turn() : undefined;
    for (const search of searches) {
      for (const filter of search.filters) {
        tree.add(filter, search);
        await step();
      }
    }
    for (const search of searches) {
      while (at > Math.max(0, search.start - offset)) {
        const name = names[--at];
        for (const { found } of tree.match(topicOfName(name))) found.push(name);
        await step();
      }
      search.resolve(search.found.reverse());
      for (const filter of search.filters) {
        tree.delete(filter, search);
        await step();
      }
    }
  }
}

function findAlone(list: NameList, start: number, searcher: Searcher): Promise<readonly string[]> {
  return filterInSlices(list.from(start), (name) => searcher.matches(name));
}

/** The searches in one list. */
export class SharedSearch {
  readonly #list: NameList;
  /** The passes for few and for many names, and the same for subscriptions with many filters. */
  readonly #passes: readonly Passes[];

  /** @param list the list; names may be added to it */
  constructor(list: NameList) {
    this.#list = list;
    this.#passes = Array.from({ length: 4 }, () => new Passes(list));
  }

  /** Returns the searches in an array, to which names may be added. */
  static in(names: readonly string[]): SharedSearch {
    return new SharedSearch({
      get end() {
        return names.length;
      },
      // Subscriptions that want all names share the array.
      from: (position) => position === 0 ? names : names.slice(position),
    });
  }

  /**
   * Finds the names that match the filters of a subscription.
   *
   * @param start position of the first name to look at
   * @param searcher the subscription
   * @returns the names in the order of the list; callers share the array, so none may change it
   */
  find(start: number, searcher: Searcher): Promise<readonly string[]> {
    const count = this.#list.end - start;
    if (count <= FEW_NAMES) return findAlone(this.#list, start, searcher);
    const passes = (count > MANY_NAMES ? 1 : 0) + (searcher.filters.length > MANY_FILTERS ? 2 : 0);
    return this.#passes[passes].find(start, searcher);
  }
}
