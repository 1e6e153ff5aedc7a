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
 * @param filter For example, `session.*.agent.>`.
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
  if (filter.length > MAX_FILTER_CHARACTERS || !SIMPLE_FILTER_PATTERN.test(filter)) parseFilter(filter);
}

/**
 * Returns one filter or several as a list, and checks them.
 *
 * @throws {FilterError} If one of them is invalid.
 */
export function toFilterList(filter: string | readonly string[]): readonly string[] {
  const filters = typeof filter === "string" ? [filter] : [...filter];
  filters.forEach(checkFilter);
  return filters;
}

/** Returns the segments of a filter. `*` alone becomes `>`, which means the same. */
function parseFilter(filter: string): string[] {
  if (filter.length > MAX_FILTER_CHARACTERS) {
    const start = filter.slice(0, 20);
    throw new FilterError(
      `the filter "${start}..." has ${filter.length} characters, and ${MAX_FILTER_CHARACTERS} are allowed`,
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
function parseWildcardPrefix(segment: string): string | undefined {
  return segment.length > 2 && segment.endsWith(":*") ? segment.slice(0, -1) : undefined;
}

/**
 * Compiles a filter into a test for topics.
 *
 * @param filter For example, `message.sent:*` or `session.>`.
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
  const pattern = parseFilter(filter);
  if (pattern[0] === ">") return () => true;
  const hasTailWildcard = pattern.at(-1) === ">";
  const tests = (hasTailWildcard ? pattern.slice(0, -1) : pattern).map(compileSegment);
  return (topic) => {
    const segments = topic.split(".");
    return (hasTailWildcard ? segments.length > tests.length : segments.length === tests.length) &&
      tests.every((test, i) => test(segments[i]));
  };
}

/** Maximum number of filters for which separate tests are faster than a tree. */
const MAX_LINEAR_FILTERS = 8;

/**
 * Compiles several filters into one test for topics.
 *
 * @param filters any number
 * @returns whether a topic matches one of them
 * @throws {FilterError} If one of them is invalid.
 */
export function compileFilters(filters: readonly string[]): (topic: string) => boolean {
  if (filters.length <= MAX_LINEAR_FILTERS) {
    const tests = filters.map(compileFilter);
    return (topic) => tests.some((test) => test(topic));
  }
  const list = [...filters];
  list.forEach(checkSyntax);
  let tree: FilterTree<true> | undefined;
  return (topic) => {
    // Create the tree on the first call. For 10,000 filters, that takes some milliseconds.
    tree ??= buildTree(list);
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
 * @param wide For example, `session.>`.
 * @param narrow For example, `session.*.state`.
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
  const patterns = parseFilter(wide);
  checkSyntax(narrow);
  if (patterns[0] === ">") return true;
  // `*` alone means `>`. Of a filter with hundreds of segments, only the first ones matter.
  const segments = narrow === "*" ? [">"] : narrow.split(".", patterns.length + 1);
  for (const [index, pattern] of patterns.entries()) {
    if (index >= segments.length) return false;
    if (pattern === ">") return true;
    const segment = segments[index];
    if (segment === ">") return false;
    // Test `*` and `name:*` as if they were names. A pattern that matches them matches every segment that they match.
    if (segment !== pattern && !compileSegment(pattern)(segment)) return false;
  }
  return patterns.length === segments.length;
}

function compileSegment(pattern: string): (segment: string) => boolean {
  if (pattern === "*") return () => true;
  const prefix = parseWildcardPrefix(pattern);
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
class TrieNode<Value> {
  /** The compressed path: the segments of the node itself, before its branches. */
  before: readonly string[];
  /** Branches by the next segment. */
  exact: Map<string, TrieNode<Value>> | undefined;
  /** Branches by the `name:` with which the next segment must start. */
  prefixed: Map<string, TrieNode<Value>> | undefined;
  /** The branch for any next segment. */
  any: TrieNode<Value> | undefined;
  /** The values of the filter that ends here. */
  here: Set<Value> | undefined;
  /** The values of the filter that continues with `>` and ends. */
  beyond: Set<Value> | undefined;

  constructor(before: readonly string[]) {
    this.before = before;
  }
}

const NO_SEGMENTS: readonly string[] = [];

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
  readonly #root = new TrieNode<Value>(NO_SEGMENTS);
  /** The values of the filter `*`. It matches the same topics as `>`, but a value can have both, and then lose one. */
  readonly #matchAllValues = new Set<Value>();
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
      if (!this.#matchAllValues.has(value)) this.#size++;
      this.#matchAllValues.add(value);
      return;
    }
    const segments = parseFilter(filter);
    const hasTailWildcard = segments.at(-1) === ">";
    const path = hasTailWildcard ? segments.slice(0, -1) : segments;
    const node = findOrCreateNode(this.#root, path);
    const values = hasTailWildcard ? node.beyond ??= new Set() : node.here ??= new Set();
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
    const wasRemoved = filter === "*"
      ? this.#matchAllValues.delete(value)
      : removeValue(this.#root, parseFilter(filter), 0, value);
    if (wasRemoved) this.#size--;
    return wasRemoved;
  }

  /**
   * Finds the values of the filters that match a topic.
   *
   * @returns each value once, however many of its filters match; the caller may change the set
   */
  match(topic: string): Set<Value> {
    const matches = new Set(this.#matchAllValues);
    collectMatches(this.#root, topic.split("."), 0, matches);
    return matches;
  }
}

/** Returns the node at the end of a path. Creates it if it is missing. */
function findOrCreateNode<Value>(root: TrieNode<Value>, path: readonly string[]): TrieNode<Value> {
  let node = root;
  for (let depth = 0;;) {
    const shared = countCommonPrefix(node.before, path, depth);
    if (shared < node.before.length) splitNode(node, shared);
    depth += shared;
    if (depth === path.length) return node;
    const segment = path[depth++];
    const child = findChild(node, segment);
    if (child === undefined) {
      return addChild(node, segment, new TrieNode(path.length === depth ? NO_SEGMENTS : path.slice(depth)));
    }
    node = child;
  }
}

/** Counts the segments at the start of a list that are equal to those of a path from a depth on. */
function countCommonPrefix(list: readonly string[], path: readonly string[], depth: number): number {
  let shared = 0;
  while (shared < list.length && depth + shared < path.length && list[shared] === path[depth + shared]) shared++;
  return shared;
}

/** Splits a node into two, so that a branch can begin between them. */
function splitNode<Value>(node: TrieNode<Value>, index: number): void {
  const { before, exact, prefixed, any, here, beyond } = node;
  const lower = Object.assign(new TrieNode<Value>(before.slice(index + 1)), { exact, prefixed, any, here, beyond });
  Object.assign(node, {
    before: before.slice(0, index),
    exact: undefined,
    prefixed: undefined,
    any: undefined,
    here: undefined,
    beyond: undefined,
  });
  addChild(node, before[index], lower);
}

function findChild<Value>(node: TrieNode<Value>, segment: string): TrieNode<Value> | undefined {
  if (segment === "*") return node.any;
  const prefix = parseWildcardPrefix(segment);
  return prefix === undefined ? node.exact?.get(segment) : node.prefixed?.get(prefix);
}

function addChild<Value>(node: TrieNode<Value>, segment: string, child: TrieNode<Value>): TrieNode<Value> {
  const prefix = parseWildcardPrefix(segment);
  if (segment === "*") node.any = child;
  else if (prefix === undefined) (node.exact ??= new Map()).set(segment, child);
  else (node.prefixed ??= new Map()).set(prefix, child);
  return child;
}

/** Whether a segment of a filter, other than `>`, accepts a segment of a topic. */
function matchesSegment(pattern: string, segment: string): boolean {
  if (pattern === segment || pattern === "*") return true;
  const prefix = parseWildcardPrefix(pattern);
  return prefix !== undefined && hasPrefix(segment, prefix);
}

function collectMatches<Value>(
  node: TrieNode<Value>,
  segments: string[],
  startDepth: number,
  matches: Set<Value>,
): void {
  let depth = startDepth;
  for (const pattern of node.before) {
    if (depth === segments.length || !matchesSegment(pattern, segments[depth])) return;
    depth++;
  }
  if (depth === segments.length) {
    node.here?.forEach((value) => matches.add(value));
    return;
  }
  node.beyond?.forEach((value) => matches.add(value));
  const segment = segments[depth];
  const exact = node.exact?.get(segment);
  if (exact !== undefined) collectMatches(exact, segments, depth + 1, matches);
  if (node.any !== undefined) collectMatches(node.any, segments, depth + 1, matches);
  if (node.prefixed === undefined) return;
  // A segment can have many colons, and a node can have many names. Search the smaller number.
  if (node.prefixed.size < countColons(segment)) {
    for (const [prefix, prefixed] of node.prefixed) {
      if (hasPrefix(segment, prefix)) collectMatches(prefixed, segments, depth + 1, matches);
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
    if (prefixed !== undefined) collectMatches(prefixed, segments, depth + 1, matches);
  }
}

function countColons(segment: string): number {
  let colons = 0;
  for (let index = segment.indexOf(":"); index >= 0; index = segment.indexOf(":", index + 1)) colons++;
  return colons;
}

/** Removes a value below `node`, and the nodes that are then empty. So the tree never outgrows its filters. */
function removeValue<Value>(node: TrieNode<Value>, segments: string[], startDepth: number, value: Value): boolean {
  if (countCommonPrefix(node.before, segments, startDepth) < node.before.length) return false;
  const depth = startDepth + node.before.length;
  const isLast = depth === segments.length;
  if (isLast || segments[depth] === ">") {
    const key = isLast ? "here" : "beyond";
    const wasRemoved = node[key]?.delete(value) ?? false;
    if (node[key]?.size === 0) node[key] = undefined;
    return wasRemoved;
  }
  const segment = segments[depth];
  if (segment === "*") {
    const wasRemoved = node.any !== undefined && removeValue(node.any, segments, depth + 1, value);
    if (node.any !== undefined && isEmpty(node.any)) node.any = undefined;
    return wasRemoved;
  }
  const prefix = parseWildcardPrefix(segment);
  const key = prefix === undefined ? "exact" : "prefixed";
  const name = prefix ?? segment;
  const child = node[key]?.get(name);
  if (child === undefined) return false;
  const wasRemoved = removeValue(child, segments, depth + 1, value);
  if (isEmpty(child)) node[key]?.delete(name);
  if (node[key]?.size === 0) node[key] = undefined;
  return wasRemoved;
}

function isEmpty({ exact, prefixed, any, here, beyond }: TrieNode<unknown>): boolean {
  return (exact ?? prefixed ?? any ?? here ?? beyond) === undefined;
}
