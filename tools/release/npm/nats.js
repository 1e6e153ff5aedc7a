/**
 * `@ollie/ollie/nats` in the npm package. There the user installs the NATS client, so it may be missing, or be another
 * release. A static import would fail before any code could name the remedy.
 *
 * @module
 */
import { driver } from "../../../lib/backends/nats/backend.ts";
import { quoteAddress } from "../../../lib/core/bus/address.ts";
import { BusError } from "../../../lib/platform/errors/bus_error.ts";

const REMEDY = "run npm install @nats-io/nats-core@3.5.0 @nats-io/jetstream@3.5.0";

driver.open = async (address, options) => {
  const createError = (reason, cause) =>
    new BusError("unsupported", `cannot open ${quoteAddress(address)}: ${reason}; ${REMEDY}`, { cause });
  const { NatsConnectionImpl, ProtocolHandler } = await import("../../../lib/backends/nats/library.ts").catch(
    (cause) => {
      throw createError("the NATS client is not installed", cause);
    },
  );
  // The client does not export its version. Ollie replaces the first method, and calls the second, which 3.4 has added.
  if (!(ProtocolHandler?.prototype.prepare && NatsConnectionImpl?.prototype.setServers)) {
    throw createError("Ollie cannot use the installed release of the NATS client");
  }
  const { NatsBus } = await import("../../../lib/backends/nats/nats_bus.ts");
  return await NatsBus.open(address, options);
};
