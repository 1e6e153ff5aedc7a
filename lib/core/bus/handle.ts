/**
 * The parameter by which servers and links take a bus.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import type { RawBus } from "./bus.ts";

/** The result of `openBus`, or a `RawBus` of `@ollie/ollie/unstable/backend`. */
export type BusHandle = { readonly raw: RawBus } | RawBus;

/**
 * Returns the bus of topics and bytes.
 *
 * @throws {BusError} If the value is not a bus, as can happen in JavaScript.
 */
export function unwrapBus(handle: BusHandle): RawBus {
  const bus = "raw" in Object(handle) && "raw" in handle ? handle.raw : handle;
  if ("capabilities" in Object(bus) && "capabilities" in bus) return bus;
  throw new BusError("invalid", "cannot use this value as a bus: pass the result of await openBus(address)");
}
