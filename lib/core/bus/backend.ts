/**
 * The description of a backend. `openBus`, the command line and its help use only this.
 *
 * @module
 */
import type { Bus } from "./bus.ts";

/**
 * A backend. The modules that describe the backends are all loaded together. So each module imports the rest of its
 * backend only in its methods.
 *
 * @typeParam Options options that are not in its addresses
 */
export interface Backend<Options = object> {
  /** The word that follows `ollie help`. */
  readonly name: string;
  /** Describes one of its buses in a few words, such as `a directory`. */
  readonly summary: string;
  /** The formats of its addresses, the usual one first. Words in capitals are placeholders. */
  readonly addresses: readonly string[];
  /** Matches its addresses, and texts that users write by mistake instead of one. */
  readonly pattern: RegExp;
  /** Paragraphs for its help, with an empty line between them. */
  readonly description: string;
  /** The runtimes that have the backend. `servers` stands for Deno, Node and Bun, and `all` adds browsers. */
  readonly runsOn: "Deno" | "servers" | "all";
  /** Whether several processes can open the same bus. */
  readonly isShared: boolean;
  /** Its options on the command line, by their names in `Options`. */
  readonly options: { readonly [Name in keyof Options]?: BackendOption };
  /** Commands, each with its effect. */
  readonly examples: readonly (readonly [command: string, effect: string])[];

  /**
   * Returns the resources that a process must be allowed to use for a bus.
   *
   * @param address an address that matches {@linkcode pattern}
   * @throws {BusError} If it is not an address of a bus.
   */
  access(address: string): BusAccess | Promise<BusAccess>;

  /**
   * Opens a bus. It does not connect or create anything yet.
   *
   * @param address an address that matches {@linkcode pattern}
   * @param options options that are not in the address
   * @throws {BusError} If it is not an address of a bus.
   */
  open(address: string, options: Options): Promise<Bus>;
}

/** An option of a backend on the command line. */
export interface BackendOption {
  /** Its long name there, without the dashes. */
  readonly flag: string;
  /**
   * Placeholder of its value; none for a flag without one. If it is `FILE`, the value of the option is the text in the
   * file. If it is `N`, the value is a number.
   */
  readonly value?: string;
  /** Its effect, in one sentence. */
  readonly help: string;
  /** The environment variable that holds the value if the flag is not given. */
  readonly variable?: string;
  /** The flag for FROM of `ollie link`, if both FROM and TO are buses of this backend. */
  readonly fromFlag?: string;
  /** Whether `ollie link` applies it to FROM as well as TO, even if both are buses of this backend. */
  readonly isForBoth?: boolean;
  /** Describes the buses that have it, for an error. `@default {the first address of the backend}` */
  readonly needs?: string;
}

/** The resources that a process uses for a bus or a server. */
export interface BusAccess {
  /** Files and directories to read and write, with their content. */
  readonly files?: readonly string[];
  /** Unix sockets to listen at and to connect to. */
  readonly sockets?: readonly string[];
  /** `HOST:PORT`, to listen at and to connect to. */
  readonly hosts?: readonly string[];
  /** Whether it also connects to hosts that its servers announce at any time, such as the nodes of a cluster. */
  readonly discoversHosts?: boolean;
  /** Whether it uses a native library, which needs no permission once it is loaded, and cannot be used in a worker. */
  readonly isNative?: boolean;
}
