/**
 * Filters select topics. {@linkcode compileFilter} tests one filter. {@linkcode FilterTree} finds the filters that
 * match a topic among any number of them. Its cost grows with the length of the topic and the number of matches.
 *
 * | filter | matches |
 * | --- | --- |
 * | `*` as a segment | exactly one segment |
 * | `*` as the last segment | one segment, with all of its id, also if that has dots |
 * | `>` as the last segment | one or more segments |
 * | `name:*` as the last segment | `name:` followed by any non-empty id, also one with dots |
 * | `name:*` elsewhere | one segment that begins with `name:`, and is longer |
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
export const MAX_FILTER_CHARACTERS = 1000;

/**
 * Matches nearly every valid filter. To split a filter into segments takes ten times as long, and a client may send
 * 10,000 filters in a message.
 */
const SIMPLE_FILTER_PATTERN = /^[^.>]+(?:\.[^.>]+)*(?:\.>)?$/;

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
 * @param filter a filter such as `session.*.agent.>`
 * @throws {FilterError} If the filter is invalid. The message names the mistake.
 *
 * @example
 * ```ts
 * import { FilterError } from "@ollie/ollie";
 * import { checkFilter } from "@ollie/ollie/unstable/backend";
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
    `the filter ${JSON.stringify(filter)} has ${parts} parts between dots and colons, but a filter with ` +
      `more than one * may have only ${MAX_WILDCARD_PARTS}: use one *, or end it earlier with >`,
  );
}

/** Checks the grammar only, since a backend may put a prefix before a filter that has passed `checkFilter`. */
function checkSyntax(filter: string): void {
  // The length comes first: on a text of 6 MB, the expression exceeds the stack.
  if (filter.length > MAX_FILTER_CHARACTERS || !SIMPLE_FILTER_PATTERN.test(filter)) parseFilter(filter);
}

/**
 * Returns one filter or several as a list, and checks them.
 *
 * @throws {FilterError} If a filter is invalid.
 */
export function toFilterList(filter: string | readonly string[]): readonly string[] {
  const filters = typeof filter === "string" ? [filter] : [...filter];
  filters.forEach(checkFilter);
  return filters;
}

/**
 * Stands for the rest of a topic in a parsed filter: `>` becomes `.`, and a last `name:*` becomes `name:.`. No segment
 * has a dot, so these patterns differ from all others.
 */
const REST = ".";

/** Returns a pattern for each segment of a filter. */
function parseFilter(filter: string): string[] {
  if (filter.length > MAX_FILTER_CHARACTERS) {
    const start = filter.slice(0, 20);
    throw new FilterError(
      `the filter "${start}..." has ${filter.length} characters, and ${MAX_FILTER_CHARACTERS} are allowed`,
    );
  }
  if (filter === "*") return [REST];
  const segments = filter.split(".");
  if (filter === "") throw new FilterError(`the filter "" is empty: to match every event, use >`);
  if (segments.includes("")) {
    throw new FilterError(
      `the filter ${JSON.stringify(filter)} has an empty segment: to match any one segment there, use *`,
    );
  }
  if (segments.slice(0, -1).includes(">")) {
    throw new FilterError(
      `the filter ${JSON.stringify(filter)} has > before its end: > stands last; to match any one segment, use *`,
    );
  }
  const last = segments[segments.length - 1];
  if (last === ">" || isIdWildcard(last)) segments[segments.length - 1] = last.slice(0, -1) + REST;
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

/** Whether a segment of a filter is `name:*`. */
export function isIdWildcard(segment: string): boolean {
  return segment.length > 2 && segment.endsWith(":*");
}

/**
 * Matches patterns against the segments of a topic, from an index on.
 *
 * @returns the index of the first segment that they leave; `undefined` if they do not match
 */
function matchPatterns(patterns: readonly string[], segments: readonly string[], start = 0): number | undefined {
  let depth = start;
  for (const pattern of patterns) {
    if (depth === segments.length) return undefined;
    const segment = segments[depth++];
    if (pattern === segment || pattern === "*") continue;
    if (pattern === REST) return segments.length;
    const takesRest = pattern.endsWith(REST);
    if (!(takesRest || isIdWildcard(pattern)) || !segment.startsWith(pattern.slice(0, -1))) return undefined;
    const hasId = segment.length >= pattern.length;
    // An id may begin with a dot, as in `file:.profile`.
    if (takesRest) return hasId || depth < segments.length ? segments.length : undefined;
    if (!hasId) return undefined;
  }
  return depth;
}

/**
 * Whether the last of some patterns takes the whole id that its segment begins, dots included.
 *
 * @param depth the result of {@linkcode matchPatterns} for the patterns
 */
function takesWholeId(patterns: readonly string[], segments: readonly string[], depth: number): boolean {
  return patterns[patterns.length - 1] === "*" && segments[depth - 1].includes(":");
}

/**
 * Compiles a filter into a test for topics.
 *
 * @param filter a filter such as `message.sent:*` or `session.>`
 * @returns a function that returns whether a topic matches
 * @throws {FilterError} If the filter is invalid.
 *
 * @example
 * ```ts
 * import { compileFilter } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * const wanted = compileFilter("session.*.state");
 * assert(wanted("session.abc123.state"));
 * assert(!wanted("session.abc123.agent.state"));
 * ```
 */
export function compileFilter(filter: string): (topic: string) => boolean {
  const patterns = parseFilter(filter);
  if (patterns[0] === REST) return () => true;
  return (topic) => {
    const segments = topic.split(".");
    const depth = matchPatterns(patterns, segments);
    return depth !== undefined && (depth === segments.length || takesWholeId(patterns, segments, depth));
  };
}

/** Maximum number of filters for which separate tests are faster than a tree. */
const MAX_LINEAR_FILTERS = 8;

/**
 * Compiles several filters into one test for topics.
 *
 * @returns a function that returns whether a topic matches any of the filters
 * @throws {FilterError} If a filter is invalid.
 */
export function compileFilters(filters: readonly string[]): (topic: string) => boolean {
  if (filters.length <= MAX_LINEAR_FILTERS) {
    const tests = filters.map(compileFilter);
    return (topic) => tests.some((test) => test(topic));
  }
  const list = [...filters];
  list.forEach(checkSyntax);
  let texts: Set<string> | undefined;
  let tree: FilterTree<true> | undefined;
  return (topic) => {
    // Create these when they are needed. For 10,000 filters, the tree takes some milliseconds.
    if ((texts ??= new Set(list)).has(topic)) return true;
    tree ??= buildTree(list.filter((filter) => !isLiteral(filter)));
    return tree.match(topic).size > 0;
  };
}

function buildTree(filters: readonly string[]): FilterTree<true> {
  const tree = new FilterTree<true>();
  for (const filter of filters) tree.add(filter, true);
  return tree;
}

/**
 * Whether `wide` matches every topic that `narrow` matches. A client that may receive the events of `wide` may then
 * receive those of `narrow`.
 *
 * @param wide a filter such as `session.>`
 * @param narrow a filter such as `session.*.state`
 * @throws {FilterError} If either filter is invalid.
 *
 * @example
 * ```ts
 * import { filterCovers } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * assert(filterCovers("session.>", "session.*.state"));
 * assert(!filterCovers("session.*", "session.>"));
 * assert(filterCovers("mail.*", "mail.to:*"));
 * ```
 */
export function filterCovers(wide: string, narrow: string): boolean {
  const patterns = parseFilter(wide);
  checkSyntax(narrow);
  if (patterns[0] === REST) return true;
  // Test the wildcards of `narrow` as if they were names: a pattern that matches one matches each segment that it does.
  // Of a filter with hundreds of segments, only the first ones matter.
  const segments = narrow.split(".", patterns.length + 1);
  const depth = matchPatterns(patterns, segments);
  if (narrow === "*" || depth === undefined) return false;
  if (takesWholeId(patterns, segments, depth)) return true;
  if (depth < segments.length) return false;
  // Here both have as many segments, unless `wide` takes the rest of a topic.
  return patterns[patterns.length - 1].endsWith(REST) || !parseFilter(narrow)[patterns.length - 1].endsWith(REST);
}

/**
 * A node of the tree: the filters that share the patterns up to here. Patterns without a branch between them share a
 * node. With a node for each pattern, 10,000 filters of 44 segments took 250 ms and 110 MB.
 */
class TrieNode<Value> {
  /** The patterns that lead here from the parent. Only the root has none. */
  patterns: readonly string[];
  /** The branches by their first pattern: a plain segment, `*`, `>`, or `name:*`. A search tries each kind in turn. */
  literals: Map<string, TrieNode<Value>> | undefined;
  any: TrieNode<Value> | undefined;
  rest: TrieNode<Value> | undefined;
  ids: Map<string, TrieNode<Value>> | undefined;
  /** The values of the filter that ends here. */
  values: Set<Value> | undefined;

  constructor(patterns: readonly string[]) {
    this.patterns = patterns;
  }

  get isEmpty(): boolean {
    return !(this.values?.size || this.literals?.size || this.any || this.rest || this.ids?.size);
  }

  /** Returns the branch that begins with a pattern. */
  getBranch(pattern: string): TrieNode<Value> | undefined {
    if (pattern === "*") return this.any;
    if (pattern === REST) return this.rest;
    return (isIdPattern(pattern) ? this.ids : this.literals)?.get(pattern);
  }

  /** Replaces the branch that begins with a pattern. `undefined` removes it. */
  setBranch(pattern: string, child: TrieNode<Value> | undefined): void {
    if (pattern === "*") this.any = child;
    else if (pattern === REST) this.rest = child;
    else {
      const branches = isIdPattern(pattern) ? this.ids ??= new Map() : this.literals ??= new Map();
      if (child === undefined) branches.delete(pattern);
      else branches.set(pattern, child);
    }
  }
}

/** Whether a pattern stands for `name:*`, as the last segment of a filter or as another one. */
function isIdPattern(pattern: string): boolean {
  return isIdWildcard(pattern) || pattern.endsWith(`:${REST}`);
}

/**
 * Values by their filters. {@linkcode FilterTree.match} returns the values whose filters match a topic. The tree is a
 * trie of segments. It takes any number of filters. Pass those of untrusted clients to {@linkcode checkFilter} first,
 * which refuses the ones that could make a search slow.
 *
 * @typeParam Value the type of the values, such as a connection; they are compared as in a `Set`
 *
 * @example
 * ```ts
 * import { FilterTree } from "@ollie/ollie/unstable/backend";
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
  readonly #root = new TrieNode<Value>([]);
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
    const values = findOrCreateNode(this.#root, toPath(filter)).values ??= new Set();
    if (!values.has(value)) this.#size++;
    values.add(value);
  }

  /**
   * Removes a value from a filter. Other filters keep the value.
   *
   * @returns whether the filter had the value
   * @throws {FilterError} If the filter is invalid.
   */
  delete(filter: string, value: Value): boolean {
    const wasRemoved = removeValue(this.#root, toPath(filter), 0, value);
    if (wasRemoved) this.#size--;
    return wasRemoved;
  }

  /**
   * Finds the values of the filters that match a topic.
   *
   * @returns each value once, however many of its filters match; the caller may change the set
   */
  match(topic: string): Set<Value> {
    const matches = new Set(this.#root.values);
    collectMatches(this.#root, 0, { segments: topic.split("."), idPatternsByDepth: [], matches });
    return matches;
  }
}

/** Returns the patterns that lead to a filter's node. `*` has the root: a value can have `*` and `>`, and lose one. */
function toPath(filter: string): readonly string[] {
  return filter === "*" ? [] : parseFilter(filter);
}

/** Returns the node at the end of a path. Creates it if it is missing. */
function findOrCreateNode<Value>(root: TrieNode<Value>, path: readonly string[]): TrieNode<Value> {
  let node = root;
  for (let depth = 0; depth < path.length; depth += node.patterns.length) {
    const parent = node;
    node = parent.getBranch(path[depth]) ?? new TrieNode(path.slice(depth));
    const shared = countCommonPrefix(node.patterns, path, depth);
    if (shared < node.patterns.length) node = splitNode(node, shared);
    parent.setBranch(path[depth], node);
  }
  return node;
}

/** Counts the patterns at the start of a list that are equal to those of a path from a depth on. */
function countCommonPrefix(list: readonly string[], path: readonly string[], depth: number): number {
  let shared = 0;
  while (shared < list.length && list[shared] === path[depth + shared]) shared++;
  return shared;
}

/** Moves the first patterns of a node into a new parent, where a branch can begin. Returns that parent. */
function splitNode<Value>(node: TrieNode<Value>, count: number): TrieNode<Value> {
  const parent = new TrieNode<Value>(node.patterns.slice(0, count));
  node.patterns = node.patterns.slice(count);
  parent.setBranch(node.patterns[0], node);
  return parent;
}

/** The search for the filters that match a topic. */
interface Search<Value> {
  readonly segments: readonly string[];
  /** The results of {@linkcode listIdPatterns}, for the segments that have needed one. */
  readonly idPatternsByDepth: string[][];
  readonly matches: Set<Value>;
}

/** Adds the values of the matching filters in and below a node, whose patterns begin at the segment `start`. */
function collectMatches<Value>(node: TrieNode<Value>, start: number, search: Search<Value>): void {
  const { segments, idPatternsByDepth, matches } = search;
  const depth = matchPatterns(node.patterns, segments, start);
  if (depth === undefined) return;
  const isAtEnd = depth === segments.length;
  if (node.values !== undefined && (isAtEnd || takesWholeId(node.patterns, segments, depth))) {
    for (const value of node.values) matches.add(value);
  }
  if (isAtEnd) return;
  const { literals, any, rest, ids } = node;
  const literal = literals?.get(segments[depth]);
  if (literal !== undefined) collectMatches(literal, depth, search);
  if (any !== undefined) collectMatches(any, depth, search);
  if (rest !== undefined) collectMatches(rest, depth, search);
  if (ids === undefined) return;
  const candidates = idPatternsByDepth[depth] ??= listIdPatterns(segments[depth]);
  // A segment can have many colons, and a node can have many names. Search the smaller number.
  for (const pattern of ids.size < candidates.length ? ids.keys() : candidates) {
    const child = ids.get(pattern);
    if (child !== undefined) collectMatches(child, depth, search);
  }
}

/** Lists the patterns of `name:*` that can match a segment. */
function listIdPatterns(segment: string): string[] {
  const patterns = [];
  // A name may contain colons, so it can end at each of them.
  for (let colon = segment.indexOf(":", 1); colon >= 0; colon = segment.indexOf(":", colon + 1)) {
    const name = segment.slice(0, colon + 1);
    patterns.push(`${name}*`, name + REST);
  }
  return patterns;
}

/** Removes a value below `node`, and the nodes that are then empty. So the tree never outgrows its filters. */
function removeValue<Value>(node: TrieNode<Value>, path: readonly string[], start: number, value: Value): boolean {
  if (countCommonPrefix(node.patterns, path, start) < node.patterns.length) return false;
  const depth = start + node.patterns.length;
  if (depth === path.length) return node.values?.delete(value) ?? false;
  const child = node.getBranch(path[depth]);
  if (child === undefined || !removeValue(child, path, depth, value)) return false;
  if (child.isEmpty) node.setBranch(path[depth], undefined);
  return true;
}
