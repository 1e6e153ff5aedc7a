/**
 * The list of all backends. To add one, write a {@linkcode Backend} in its own folder and name it here.
 *
 * @module
 */
import { quoteAddress } from "../core/bus/address.ts";
import type { Backend } from "../core/bus/backend.ts";
import type { UpkeepOptions } from "../core/bus/upkeep.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { directory, type DirectoryOptions } from "./directory/backend.ts";
import { hub } from "./hub/backend.ts";
import type { HubBusOptions } from "./hub/transport.ts";
import { iroh } from "./iroh/backend.ts";
import { memory } from "./memory/backend.ts";
import { nats } from "./nats/backend.ts";
import type { NatsOptions } from "./nats/options.ts";
import { ninep } from "./ninep/backend.ts";
import { redis } from "./redis/backend.ts";
import type { RedisOptions } from "./redis/options.ts";
import { sqlite } from "./sqlite/backend.ts";

/** Options of a bus that are not in its address. Each backend uses its own and ignores the others. */
export type RawBusOptions = UpkeepOptions & DirectoryOptions & HubBusOptions & NatsOptions & RedisOptions;

/** All backends, in the order in which the help lists them. */
export const BACKENDS: readonly Backend<RawBusOptions>[] = [directory, sqlite, memory, ninep, hub, iroh, nats, redis];

/**
 * Finds the backend of an address.
 *
 * @param address an address such as `/tmp/a` or `ws://HOST:PORT`
 * @throws {BusError} If no backend has such addresses.
 */
export function findBackend(address: string): Backend<RawBusOptions> {
  // The pattern of a directory matches nearly every text, and the directory is the first backend. So try the others
  // before it.
  const backend = BACKENDS.findLast(({ pattern }) => pattern.test(address));
  if (backend !== undefined) return backend;
  const otherSchemes = BACKENDS.filter((backend) => backend !== directory).flatMap(listSchemes);
  throw new BusError(
    "invalid",
    `${quoteAddress(address)} is not the address of a bus: ollie knows directories and ${otherSchemes.join(", ")}; ` +
      "for a directory with this name, write dir: before it",
  );
}

/**
 * Returns the schemes of a backend's addresses.
 *
 * @returns schemes such as `unix:` and `tcp:`
 */
export function listSchemes({ addresses }: Pick<Backend, "addresses">): string[] {
  return addresses.map((address) => address.replace(/[A-Z].*/, ""));
}
