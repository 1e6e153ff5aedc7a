/**
 * Starts to listen, and replaces a certificate, for the programs that serve a bus. The errors say what to do.
 *
 * @module
 */
import { BusError } from "../bus/errors.ts";
import { hostAndPort } from "../internal/network/address.ts";
import { reasonOf } from "../internal/errors.ts";
import type { Certificate } from "../internal/network/listener.ts";

/**
 * Starts to listen.
 *
 * @param options of the server, with its address
 * @param listen starts the server
 * @throws {BusError} If the server cannot listen there.
 */
export function startListening<Options extends { readonly hostname: string; readonly port: number }, Server>(
  options: Options,
  listen: (options: Options) => Server,
): Server {
  try {
    return listen(options);
  } catch (error) {
    const address = hostAndPort(options.hostname, options.port);
    const remedy = error instanceof Deno.errors.AddrInUse ? "; stop the program there or choose another port" : "";
    throw new BusError(`cannot listen at ${address}: ${reasonOf(error)}${remedy}`, { cause: error });
  }
}

/**
 * Replaces the certificate of a server. Open connections stay.
 *
 * @param server the server, or its listener
 * @param certificate for new connections
 * @throws {BusError} If the certificate cannot be used, or the server was started without one. The old one stays.
 */
export function changeCertificate(
  server: { useCertificate(certificate: Certificate): void },
  certificate: Certificate,
): void {
  try {
    server.useCertificate(certificate);
  } catch (error) {
    throw new BusError(`cannot use the new certificate: ${reasonOf(error)}`, { cause: error });
  }
}
