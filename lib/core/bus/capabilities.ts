/**
 * The features in which buses differ.
 *
 * @module
 */

/** The optional features of a bus. A token or a login may allow less. */
export interface Capabilities {
  /** Whether the bus stores events, so that a subscription can replay them and resume. */
  readonly replay: boolean;
  /**
   * Whether the bus removes single events, and records their topics. Otherwise it cuts off the start of its log. Then a
   * gap may concern other topics, an unfinished job keeps the later events too, and a retained event stays only for
   * `from: "retained"`. A repeat of a removed event may return another time with the first id.
   */
  readonly tombstones: boolean;
  /** Whether an event carries more than its topic and payload: the options `headers`, `via` and `time`. */
  readonly headers: boolean;
  /**
   * Whether the option `time` dates an event, which otherwise has it as its `originalTime`. A copy is then not
   * stored again while the bus has an event with its origin.
   *
   * A backdated event may overtake events that no subscriber has seen. If a stored event has its time and topic, it may get a
   * later nanosecond. If a removed event had its time and topic, it may get that id, and count as handled already.
   */
  readonly backdating: boolean;
  /** Whether events keep the header `published-by`, in which a server names the token of their publisher. */
  readonly publishedBy: boolean;
  /** Whether `publish` takes a `key`. The `key` of a schedule needs only `scheduling`. */
  readonly deduplication: boolean;
  /** Whether `publish` takes any `keyForMs`. NATS takes one only within the duplicate window of its stream. */
  readonly lastingKeys: boolean;
  /** Whether `publish` takes a `producer`. */
  readonly producers: boolean;
  /** Whether `publish` takes `cron`, and a `due` in the future. */
  readonly scheduling: boolean;
  /** Whether `publish` takes `ttlMs`. Other buses skip an event by its header, but still count and keep it. */
  readonly expiry: boolean;
  /** Whether `publish` takes `sync: true`. */
  readonly sync: boolean;
  /** Whether the bus has work groups for `work`. */
  readonly work: boolean;
  /** Whether `publish` takes a `priority`. */
  readonly priority: boolean;
  /** Whether `select` can change the filters of a running subscription. */
  readonly select: boolean;
  /** Present if a bus on Redis would store events, but has no stream. */
  readonly missingStream?: {
    /** The address of the bus, without secrets. */
    readonly address: string;
    /** The cause and its remedy, for an operator. */
    readonly reason: string;
  } | undefined;
}

/** The capabilities of a bus that only delivers topics and payloads to its present subscribers. */
export const NO_CAPABILITIES: Capabilities = {
  replay: false,
  tombstones: false,
  headers: false,
  backdating: false,
  publishedBy: false,
  deduplication: false,
  lastingKeys: false,
  producers: false,
  scheduling: false,
  expiry: false,
  sync: false,
  work: false,
  priority: false,
  select: false,
};

/** The capabilities of a directory and of a SQLite bus. */
export const FILE_CAPABILITIES: Capabilities = {
  replay: true,
  tombstones: true,
  headers: true,
  backdating: true,
  publishedBy: true,
  deduplication: true,
  lastingKeys: true,
  producers: true,
  scheduling: true,
  expiry: true,
  sync: true,
  work: true,
  priority: true,
  select: false,
};

/** Returns the names of the features that a bus has, as servers report them. */
export function listCapabilities(capabilities: Capabilities): string[] {
  return Object.entries(capabilities).filter(([, value]) => value === true).map(([name]) => name);
}

/**
 * Returns the capabilities of a server's client.
 *
 * @param protocol the features that the protocol can carry
 * @param reported the names of the features of the server's bus; `undefined` if the server has not reported them
 */
export function intersectCapabilities(protocol: Capabilities, reported: readonly unknown[] | undefined): Capabilities {
  if (reported === undefined) return protocol;
  const shared = listCapabilities(protocol).filter((name) => reported.includes(name));
  return { ...NO_CAPABILITIES, ...Object.fromEntries(shared.map((name) => [name, true])) };
}

/**
 * Returns the warning that a bus has no stream; `undefined` if none is missing.
 *
 * @param subject the name of the bus in the warning, instead of its address
 */
export function formatMissingStream({ missingStream }: Capabilities, subject?: string): string | undefined {
  return missingStream && `${subject ?? missingStream.address} keeps no events, since ${missingStream.reason}`;
}
