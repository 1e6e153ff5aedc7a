/**
 * The driver of a backend that needs a large package. A program registers it by importing the backend's subpath, so
 * other programs neither download nor bundle the package.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import { quoteAddress } from "./address.ts";
import type { RawBus } from "./bus.ts";

/** Opens the buses of one backend. */
export interface Driver<Options> {
  /** Opens a bus. Importing the backend's subpath replaces this function. */
  open: (address: string, options: Options) => RawBus | Promise<RawBus>;
}

/** Returns a driver that refuses each address, and names the missing import. */
export function createUnregisteredDriver<Options>(subpath: string): Driver<Options> {
  return {
    open(address) {
      const remedy = `add import "@ollie/ollie/${subpath}" to the program`;
      throw new BusError("unsupported", `cannot open ${quoteAddress(address)}: its backend is not loaded; ${remedy}`);
    },
  };
}
