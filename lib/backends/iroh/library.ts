/**
 * Loads the native library of Iroh. A program has it from npm. The executable, which would be a quarter larger with it,
 * loads it from a file beside itself.
 *
 * WORKAROUND(Deno 2.9.6): A worker must not load it: Deno aborts the whole process if a worker ends during a call to
 * the library.
 *
 * @module
 */
import process from "node:process";
import { BusError } from "../../platform/errors/bus_error.ts";
import { errorReason, formatMissingPermission } from "../../platform/runtime/errors.ts";
import { hasPermission } from "../../platform/runtime/system.ts";

/** The builds of the library. The keys are target triples. */
export const BUILDS_BY_TARGET: Readonly<Record<string, string>> = {
  "x86_64-unknown-linux-gnu": "linux-x64-gnu",
  "aarch64-unknown-linux-gnu": "linux-arm64-gnu",
  "aarch64-apple-darwin": "darwin-arm64",
  "x86_64-pc-windows-msvc": "win32-x64-msvc",
  "aarch64-pc-windows-msvc": "win32-arm64-msvc",
};

let loaded: Promise<IrohLibrary> | undefined;
let importPackage = (): Promise<IrohLibrary> => Promise.reject(new Error('import "@ollie/ollie/iroh" first'));

/** Sets how to import the npm package. If this module named it, the executable would include it. */
export function provideIrohPackage(load: () => Promise<IrohLibrary>): void {
  importPackage = load;
}

/**
 * Loads the library, once. A program needs no permission to use it afterwards.
 *
 * @throws {BusError} If there is none for this machine, or it cannot be loaded.
 */
export function loadIroh(): Promise<IrohLibrary> {
  return loaded ??= importLibrary();
}

async function importLibrary(): Promise<IrohLibrary> {
  const { target, standalone } = Deno.build;
  const build = BUILDS_BY_TARGET[target];
  if (build === undefined) throw new BusError("unsupported", `cannot use Iroh: it has no library for ${target}`);
  try {
    return await importPackage();
  } catch (error) {
    // The package reports each failure as a missing file.
    const reason = hasPermission("ffi") ? errorReason(error) : formatMissingPermission("ffi", undefined);
    if (!standalone) throw new BusError("unsupported", `cannot load the library of Iroh: ${reason}`, { cause: error });
  }
  const path = `${Deno.execPath().replace(/[^/\\]*$/, "")}iroh.${build}.node`;
  const library = { exports: {} };
  try {
    process.dlopen(library, path);
  } catch (error) {
    throw new BusError(
      "unsupported",
      `cannot load the library of Iroh, which ollie does not include: ${errorReason(error)}; ` +
        `put the file of the npm package @number0/iroh-${build} at ${path}, as docs/hub.md#iroh shows`,
      { cause: error },
    );
  }
  // The package has the same members as its library.
  return library.exports as IrohLibrary;
}

// The parts of the native library of Iroh that Ollie uses, as types. If Ollie imported the types of the npm package,
// every user of Ollie would download that package.

/** Bytes, as they cross to the library and back. */
export type Bytes = number[];

/** The library. */
export interface IrohLibrary {
  readonly Endpoint: { builder(): EndpointBuilder };
  readonly EndpointTicket: {
    fromAddr(address: EndpointAddress): { toString(): string };
    fromString(ticket: string): { endpointAddr(): EndpointAddress };
  };
  readonly RelayMode: { disabled(): object; defaultMode(): object; customFromUrls(urls: string[]): object };
}

/** Options of an endpoint. */
export interface EndpointBuilder {
  /** Chooses the cryptography, and no servers. */
  applyMinimal(): void;
  relayMode(mode: object): void;
  alpns(protocols: Bytes[]): void;
  secretKey(key: Bytes): void;
  /** Adds an address, `HOST:PORT`, in place of the default one of its family. */
  bindAddr(address: string): void;
  bind(): Promise<Endpoint>;
}

/** The addresses at which peers find an endpoint. */
export interface EndpointAddress {
  directAddresses(): string[];
  relayUrl(): string | null;
}

/** The UDP sockets and the key that connections share. */
export interface Endpoint {
  addr(): EndpointAddress;
  /** Resolves once a relay has answered. */
  online(): Promise<void>;
  connect(address: EndpointAddress, protocol: Bytes): Promise<Connection>;
  /** Waits for the next peer. Returns `null` once the endpoint has closed. */
  acceptNext(): Promise<Incoming | null>;
  close(): Promise<void>;
}

/** A peer that wants to connect. */
export interface Incoming {
  accept(): Promise<{ connect(): Promise<Connection> }>;
  refuse(): Promise<void>;
}

/** A connection to a peer. */
export interface Connection {
  openBi(): Promise<BidirectionalStream>;
  acceptBi(): Promise<BidirectionalStream>;
  /** Resolves with the reason once the connection has closed. */
  closed(): Promise<string>;
  closeReason(): string | null;
  close(code: bigint, reason: Bytes): void;
}

/** The two directions of a stream. */
export interface BidirectionalStream {
  readonly send: { writeAll(bytes: Bytes): Promise<void>; finish(): Promise<void> };
  /** The receiving direction. Its `read` returns no bytes at the end. */
  readonly recv: { read(maxBytes: number): Promise<Bytes>; readExact(bytes: number): Promise<Bytes> };
}
