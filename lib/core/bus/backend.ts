/**
 * The description of a backend. `openBus`, the command line and its help use only this.
 *
 * @module
 */
import type { RawBus } from "./bus.ts";

/**
 * A backend. The modules that describe the backends are all loaded together. So each module imports the rest of its
 * backend only in its methods.
 *
 * @typeParam Options options that are not in its addresses
 */
export interface Backend<Options = object> {
  /** The name of the backend, as in `ollie help NAME`. */
  readonly name: string;
  /** A few words that describe a bus of this backend, such as `a directory`. */
  readonly summary: string;
  /** The formats of the backend's addresses, the usual one first. Words in capitals are placeholders. */
  readonly addresses: readonly string[];
  /** Matches the backend's addresses, and texts that users write by mistake instead of one. */
  readonly pattern: RegExp;
  /** Paragraphs for the backend's help, with an empty line between them. */
  readonly description: string;
  /** The runtimes that have the backend. `servers` stands for Deno, Node and Bun, and `all` adds browsers. */
  readonly runsOn: "Deno" | "servers" | "all";
  /** Whether several processes can open the same bus. */
  readonly isShared: boolean;
  /** Whether a server of Ollie owns the store, and so decides about its retention. `@default {false}` */
  readonly isClient?: boolean;
  /** The backend's command-line options, by their names in `Options`. */
  readonly options: { readonly [Name in keyof Options]?: BackendOption };
  /** Example commands for the help, each with its effect. */
  readonly examples: readonly (readonly [command: string, effect: string])[];

  /**
   * Returns the resources that a process must be allowed to use for a bus.
   *
   * @param address an address that matches {@linkcode pattern}
   * @throws {BusError} If the text is not an address of a bus.
   */
  access(address: string): BusAccess | Promise<BusAccess>;

  /**
   * Describes the files of a bus, without creating them. Only a backend whose buses need no server and are stored on
   * this machine has this method.
   *
   * @param address an address that matches {@linkcode pattern}
   * @throws {BusError} If the text is not an address of a bus.
   */
  locate?(address: string): Promise<BusLocation>;

  /**
   * Opens a bus. It does not connect or create anything yet.
   *
   * @param address an address that matches {@linkcode pattern}
   * @throws {BusError} If the text is not an address of a bus.
   */
  open(address: string, options: Options): Promise<RawBus>;
}

/** The files of a bus on this machine, which may be missing. */
export interface BusLocation {
  /** The name of the bus in messages. */
  readonly name: string;
  /** The path of the directory or the file, as the address has it. */
  readonly path: string;
  /** Whether a subscriber creates a missing bus. Otherwise it waits for the bus. */
  readonly isCreatedBySubscriber: boolean;
  /** Whether the bus exists. It may throw the error of the file system. */
  exists(): boolean;
  /** Whether the bus has an identity already. Otherwise `RawBus.identity` creates files. */
  hasIdentity(): boolean;
  /** Returns an address that names the same bus in any working directory. */
  resolveAddress(): string;
  /** Returns the directory in which a server of the bus may create files. */
  findWritableDirectory(): string;
}

/** An option of a backend on the command line. */
export interface BackendOption {
  /** The option's long name, without the dashes. */
  readonly flag: string;
  /**
   * Placeholder of the option's value; absent if it takes no value. If it is `FILE`, the value of the option is the
   * text in the file. If it is `N`, the value is a number.
   */
  readonly value?: string;
  /** The option's help text, in one sentence. */
  readonly help: string;
  /** The environment variable that holds the value if the flag is not given. */
  readonly variable?: string;
  /** The flag for FROM of `ollie link`, if both FROM and TO are buses of this backend. */
  readonly fromFlag?: string;
  /** Whether `ollie link` applies the option to FROM as well as TO, even if both are buses of this backend. */
  readonly isForBoth?: boolean;
  /** Describes the buses that support the option, for an error. `@default {the first address of the backend}` */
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
  /**
   * Whether the process also connects to hosts that its servers announce at any time, such as the nodes of a cluster.
   */
  readonly discoversHosts?: boolean;
  /**
   * Whether the process uses a native library, which needs no permission once it is loaded, and cannot be used in a
   * worker.
   */
  readonly isNative?: boolean;
}
