/**
 * Filters select topics. {@linkcode compileFilter} tests one filter. {@linkcode FilterTree} finds the filters that
 * match a topic among any number of them. Its cost grows with the length of the topic and the number of matches.
 *
 * | filter | matches |
 * | --- | --- |
 * | `*` as a segment | exactly one segment |
 * | `>` as the last segment | one or more segments |
 * | `name:*` as a segment | `name:` followed by any non-empty id |
 * | `*` or `>` alone | every topic |
 * | anything else | itself, exactly |
 *
 * @module
 */
import { FilterError } from "./filter_error.ts";

export { FilterError };

/**
 * Maximum length of a filter in characters: longer than any topic, and short enough for functions that recurse
 * for each segment.
 */
const MAX_FILTER_CHARACTERS = 1000;

/**
 * Matches nearly every valid filter. To split a filter into segments takes ten times as long, and a client may send
 * 10,000 filters in a message.
 */
const ORDINARY = /^[^.>]+(?:\.[^.>]+)*(?:\.>)?$/;

/**
 * Maximum number of parts of a filter with several wildcards. Dots and colons separate the parts.
 *
 * A search in a tree follows each branch that accepts the topic, and each part can double their number. With this
 * limit, a search visits some thousand nodes at most, for any number of filters. A limit on the tree itself would let
 * one client exhaust it for all others.
 */
const MAX_WILDCARD_PARTS = 12;

/** The `*` of a segment `*` or `name:*`. */
const WILDCARD = /(?<=^|\.|[^.]:)\*(?=\.|$)/g;

/**
 * Checks a filter, as a bus does. It must not have an empty segment, or `>` as a segment that is not the last one. If
 * it has several wildcards `*`, it may have 12 parts, which dots and colons separate.
 *
 * @param filter such as `session.*.agent.>`
 * @throws {FilterError} If the filter is invalid. The message names the mistake.
 *
 * @example
 * ```ts
 * import { checkFilter, FilterError } from "@ollie/ollie/filter";
 * import assert from "node:assert/strict";
 *
 * checkFilter("session.*.agent.>");
 * assert.throws(() => checkFilter("session.>.agent"), FilterError);
 * ```
 */
export function checkFilter(filter: string): void {
  checkSyntax(filter);
  if (!filter.includes("*") || (filter.match(WILDCARD) ?? []).length < 2) return;
  const parts = filter.split(/[.:]/).length;
  if (parts <= MAX_WILDCARD_PARTS) return;
  throw new FilterError(
    `the filter ${JSON.stringify(filter)} has ${parts} parts between dots and colons, and with several * only ` +
      `${MAX_WILDCARD_PARTS} are allowed: use one *, or end it earlier with >`,
  );
}

/** Checks the grammar only, since a backend may put a prefix before a filter that has passed `checkFilter`. */
function checkSyntax(filter: string): void {
  // The length comes first: on a text of 6 MB, the expression exceeds the stack.
  if (filter.length > MAX_FILTER_CHARACTERS || !ORDINARY.test(filter)) segmentsOf(filter);
}

/**
 * Returns one filter or several as a list, and checks them.
 *
 * @throws {FilterError} If one of them is invalid.
 */
export function filterList(filter: string | readonly string[]): readonly string[] {
  const filters = typeof filter === "string" ? [filter] : [...filter];
  filters.forEach(checkFilter);
  return filters;
}

/** Returns the segments of a filter. `*` alone becomes `>`, which means the same. */
function segmentsOf(filter: string): string[] {
  if (filter.length > MAX_FILTER_CHARACTERS) {
    throw new FilterError(
      `the filter "${
        filter.slice(0, 20)
      }..." has ${filter.length} characters, and ${MAX_FILTER_CHARACTERS} are allowed`,
    );
  }
  if (filter === "*") return [">"];
  const segments = filter.split(".");
  if (filter === "") throw new FilterError(`the filter "" is empty: to match every event, use >`);
  if (segments.includes("")) {
    throw new FilterError(
      `the filter ${JSON.stringify(filter)} has an empty segment: to match any one segment there, use *` +
        (filter.includes(":") ? "; in an id, write a dot as %2E" : ""),
    );
  }
  if (segments.slice(0, -1).includes(">")) {
    throw new FilterError(
      `the filter ${JSON.stringify(filter)} has > before its end: > stands last; to match any one segment, use *`,
    );
  }
  return segments;
}

/**
 * Whether a filter is a topic, and matches only that.
 *
 * @param filter a valid filter
 */
export function isLiteral(filter: string): boolean {
  return !/(^|[.:])\*(\.|$)|(^|\.)>$/.test(filter);
}

/** Returns the `name:` of a segment `name:*`. A matching segment starts with it and is longer. */
function prefixOf(segment: string): string | undefined {
  return segment.length > 2 && segment.endsWith(":*") ? segment.slice(0, -1) : undefined;
}

/**
 * Compiles a filter into a test for topics.
 *
 * @param filter such as `message.sent:*` or `session.>`
 * @returns whether a topic matches
 * @throws {FilterError} If the filter is invalid.
 *
 * @example
 * ```ts
 * import { compileFilter } from "@ollie/ollie/filter";
 * import assert from "node:assert/strict";
 *
 * const wanted = compileFilter("session.*.state");
 * assert(wanted("session.abc123.state"));
 * assert(!wanted("session.abc123.agent.state"));
 * ```
 */
export function compileFilter(filter: string): (topic: string) => boolean {
  const pattern = segmentsOf(filter);
  if (pattern[0] === ">") return () => true;
  const open = pattern.at(-1) === ">";
  const tests = (open ? pattern.slice(0, -1) : pattern).map(segmentTest);
  return (topic) => {
    const segments = topic.split(".");
    return (open ? segments.length > tests.length : segments.length === tests.length) &&
      tests.every((test, i) => test(segments[i]));
  };
}

/** Maximum number of filters for which separate tests are faster than a tree. */
const FEW_FILTERS = 8;

/**
 * Compiles several filters into one test for topics.
 *
 * @param filters any number
 * @returns whether a topic matches one of them
 * @throws {FilterError} If one of them is invalid.
 */
export function compileFilters(filters: readonly string[]): (topic: string) => boolean {
  if (filters.length <= FEW_FILTERS) {
    const tests = filters.map(compileFilter);
    return (topic) => tests.some((test) => test(topic));
  }
  const list = [...filters];
  list.forEach(checkSyntax);
  let tree: FilterTree<true> | undefined;
  return (topic) => {
    // Create the tree on the first call. For 10,000 filters, that takes some milliseconds.
    tree ??= treeOf(list);
    return tree.match(topic).size > 0;
  };
}

function treeOf(filters: readonly string[]): FilterTree<true> {
  const tree = new FilterTree<true>();
  for (const filter of filters) tree.add(filter, true);
  return tree;
}

/**
 * Whether `wide` matches every topic that `narrow` matches. A client that may receive the events of `wide` may then
 * receive those of `narrow`.
 *
 * @param wide such as `session.>`
 * @param narrow such as `session.*.state`
 * @throws {FilterError} If one of them is invalid.
 *
 * @example
 * ```ts
 * import { filterCovers } from "@ollie/ollie/filter";
 * import assert from "node:assert/strict";
 *
 * assert(filterCovers("session.>", "session.*.state"));
 * assert(!filterCovers("session.*", "session.>"));
 * ```
 */
export function filterCovers(wide: string, narrow: string): boolean {
  const patterns = segmentsOf(wide);
  checkSyntax(narrow);
  if (patterns[0] === ">") return true;
  // `*` alone means `>`. Of a filter with hundreds of segments, only the first ones matter.
  const segments = narrow === "*" ? [">"] : narrow.split(".", patterns.length + 1);
  for (const [at, pattern] of patterns.entries()) {
    if (at >= segments.length) return false;
    if (pattern === ">") return true;
    const segment = segments[at];
    if (segment === ">") return false;
    // Test `*` and `name:*` as if they were names. A pattern that matches them matches every segment that they match.
    if (segment !== pattern && !segmentTest(pattern)(segment)) return false;
  }
  return patterns.length === segments.length;
}

function segmentTest(pattern: string): (segment: string) => boolean {
  if (pattern === "*") return () => true;
  const prefix = prefixOf(pattern);
  if (prefix === undefined) return (segment) => segment === pattern;
  return (segment) => hasPrefix(segment, prefix);
}

/** Whether a segment starts with `name:` and has an id after it. */
function hasPrefix(segment: string, prefix: string): boolean {
  return segment.length > prefix.length && segment.startsWith(prefix);
}

/**
 * A node of the tree: the filters that share the segments up to here. Most nodes have one branch, so all members are
 * optional. Segments without a branch between them share a node. With a node for each segment, 10,000 filters of 44
 * segments took 250 ms and 110 MB.
 */
class Node<Value> {
  /** The compressed path: the segments of the node itself, before its branches. */
  before: readonly string[];
  /** Branches by the next segment. */
  exact: Map<string, Node<Value>> | undefined;
  /** Branches by the `name:` with which the next segment must start. */
  prefixed: Map<string, Node<Value>> | undefined;
  /** The branch for any next segment. */
  any: Node<Value> | undefined;
  /** The values of the filter that ends here. */
  here: Set<Value> | undefined;
  /** The values of the filter that continues with `>` and ends. */
  beyond: Set<Value> | undefined;

  constructor(before: readonly string[]) {
    this.before = before;
  }
}

const NOTHING: readonly string[] = [];

/**
 * Values by their filters. {@linkcode FilterTree.match} returns the values whose filters match a topic. The tree is a
 * trie of segments. It takes any number of filters. Pass those of untrusted clients to {@linkcode checkFilter} first,
 * which refuses the ones that could make a search slow.
 *
 * @typeParam Value the type of the values, such as a connection; they are compared as in a `Set`
 *
 * @example
 * ```ts
 * import { FilterTree } from "@ollie/ollie/filter";
 * import assert from "node:assert/strict";
 *
 * const tree = new FilterTree<string>();
 * tree.add("session.*.state", "screen");
 * tree.add("session.>", "log");
 * assert.deepEqual(tree.match("session.abc123.state"), new Set(["screen", "log"]));
 * assert.deepEqual(tree.match("session.abc123"), new Set(["log"]));
 * ```
 */
export class FilterTree<Value> {
  readonly #root = new Node<Value>(NOTHING);
  /** The values of the filter `*`. It matches the same topics as `>`, but a value can have both, and then lose one. */
  readonly #every = new Set<Value>();
  #size = 0;

  /** Number of pairs of a filter and a value. */
  get size(): number {
    return this.#size;
  }

  /**
   * Adds a value to a filter, unless the filter has it.
   *
   * @throws {FilterError} If the filter is invalid.
   */
  add(filter: string, value: Value): void {
    if (filter === "*") {
      if (!this.#every.has(value)) this.#size++;
      this.#every.add(value);
      return;
    }
    const segments = segmentsOf(filter);
    const open = segments.at(-1) === ">";
    const path = open ? segments.slice(0, -1) : segments;
    const node = nodeAt(this.#root, path);
    const held = open ? node.beyond ??= new Set() : node.here ??= new Set();
    if (!held.has(value)) this.#size++;
    held.add(value);
  }

  /**
   * Removes a value from a filter. Other filters keep the value.
   *
   * @returns whether the filter had the value
   * @throws {FilterError} If the filter is invalid.
   */
  delete(filter: string, value: Value): boolean {
    const held = filter === "*" ? this.#every.delete(value) : remove(this.#root, segmentsOf(filter), 0, value);
    if (held) this.#size--;
    return held;
  }

  /**
   * Finds the values of the filters that match a topic.
   *
   * @param topic any string
   * @returns each value once, however many of its filters match; the caller may change the set
   */
  match(topic: string): Set<Value> {
    const found = new Set(this.#every);
    collect(this.#root, topic.split("."), 0, found);
    return found;
  }
}

/** Returns the node at the end of a path. Creates it if it is missing. */
function nodeAt<Value>(root: Node<Value>, path: readonly string[]): Node<Value> {
  let node = root;
  for (let depth = 0;;) {
    const shared = countShared(node.before, path, depth);
    if (shared < node.before.length) split(node, shared);
    depth += shared;
    if (depth === path.length) return node;
    const segment = path[depth++];
    const child = childOf(node, segment);
    if (child === undefined) {
      return addChild(node, segment, new Node(path.length === depth ? NOTHING : path.slice(depth)));
    }
    node = child;
  }
}

/** Counts the segments at the start of a list that are equal to those of a path from a depth on. */
function countShared(list: readonly string[], path: readonly string[], depth: number): number {
  let shared = 0;
  while (shared < list.length && depth + shared < path.length && list[shared] === path[depth + shared]) shared++;
  return shared;
}

/** Splits a node into two, so that a branch can begin between them. */
function split<Value>(node: Node<Value>, at: number): void {
  const { before, exact, prefixed, any, here, beyond } = node;
  const lower = Object.assign(new Node<Value>(before.slice(at + 1)), { exact, prefixed, any, here, beyond });
  Object.assign(node, {
    before: before.slice(0, at),
    exact: undefined,
    prefixed: undefined,
    any: undefined,
    here: undefined,
    beyond: undefined,
  });
  addChild(node, before[at], lower);
}

function childOf<Value>(node: Node<Value>, segment: string): Node<Value> | undefined {
  if (segment === "*") return node.any;
  const prefix = prefixOf(segment);
  return prefix === undefined ? node.exact?.get(segment) : node.prefixed?.get(prefix);
}

function addChild<Value>(node: Node<Value>, segment: string, child: Node<Value>): Node<Value> {
  const prefix = prefixOf(segment);
  if (segment === "*") node.any = child;
  else if (prefix === undefined) (node.exact ??= new Map()).set(segment, child);
  else (node.prefixed ??= new Map()).set(prefix, child);
  return child;
}

/** Whether a segment of a filter, other than `>`, accepts a segment of a topic. */
function accepts(pattern: string, segment: string): boolean {
  if (pattern === segment || pattern === "*") return true;
  const prefix = prefixOf(pattern);
  return prefix !== undefined && hasPrefix(segment, prefix);
}

function collect<Value>(node: Node<Value>, segments: string[], begin: number, found: Set<Value>): void {
  let depth = begin;
  for (const pattern of node.before) {
    if (depth === segments.length || !accepts(pattern, segments[depth])) return;
    depth++;
  }
  if (depth === segments.length) {
    node.here?.forEach((value) => found.add(value));
    return;
  }
  node.beyond?.forEach((value) => found.add(value));
  const segment = segments[depth];
  const exact = node.exact?.get(segment);
  if (exact !== undefined) collect(exact, segments, depth + 1, found);
  if (node.any !== undefined) collect(node.any, segments, depth + 1, found);
  if (node.prefixed === undefined) return;
  // A segment can have many colons, and a node can have many names. Search the smaller number.
  if (node.prefixed.size < colonsIn(segment)) {
    for (const [prefix, prefixed] of node.prefixed) {
      if (hasPrefix(segment, prefix)) collect(prefixed, segments, depth + 1, found);
    }
    return;
  }
  // A name may contain colons, so it can end at each colon with text after it.
  for (
    let colon = segment.indexOf(":");
    colon >= 0 && colon + 1 < segment.length;
    colon = segment.indexOf(":", colon + 1)
  ) {
    const prefixed = node.prefixed.get(segment.slice(0, colon + 1));
    if (prefixed !== undefined) collect(prefixed, segments, depth + 1, found);
  }
}

function colonsIn(segment: string): number {
  let colons = 0;
  for (let at = segment.indexOf(":"); at >= 0; at = segment.indexOf(":", at + 1)) colons++;
  return colons;
}

/** Removes a value below `node`, and the nodes that are then empty. So the tree never outgrows its filters. */
function remove<Value>(node: Node<Value>, segments: string[], begin: number, value: Value): boolean {
  if (countShared(node.before, segments, begin) < node.before.length) return false;
  const depth = begin + node.before.length;
  const last = depth === segments.length;
  if (last || segments[depth] === ">") {
    const key = last ? "here" : "beyond";
    const held = node[key]?.delete(value) ?? false;
    if (node[key]?.size === 0) node[key] = undefined;
    return held;
  }
  const segment = segments[depth];
  if (segment === "*") {
    const held = node.any !== undefined && remove(node.any, segments, depth + 1, value);
    if (node.any !== undefined && isEmpty(node.any)) node.any = undefined;
    return held;
  }
  const prefix = prefixOf(segment);
  const key = prefix === undefined ? "exact" : "prefixed";
  const name = prefix ?? segment;
  const child = node[key]?.get(name);
  if (child === undefined) return false;
  const held = remove(child, segments, depth + 1, value);
  if (isEmpty(child)) node[key]?.delete(name);
  if (node[key]?.size === 0) node[key] = undefined;
  return held;
}

function isEmpty({ exact, prefixed, any, here, beyond }: Node<unknown>): boolean {
  return (exact ?? prefixed ?? any ?? here ?? beyond) === undefined;
}
