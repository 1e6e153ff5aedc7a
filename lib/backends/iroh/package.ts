/**
 * The npm package of Iroh. It brings a native library of 20 MB. So the executable does not have this module, and every
 * other program loads it only for Iroh.
 *
 * @module
 */
export { Endpoint, EndpointTicket, RelayMode } from "npm:@number0/iroh@^1.2.0";
