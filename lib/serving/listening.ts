/**
 * The steps that all programs which serve a bus share: they decide which clients to let in, start to listen, and
 * replace a certificate. The errors say what to do.
 *
 * @module
 */
import type { TokenVerifier } from "../auth/access.ts";
import { OriginPolicy } from "../auth/origin_policy.ts";
import { BusError } from "../bus/errors.ts";
import { hostAndPort, isLoopback } from "../internal/network/address.ts";
import { reasonOf } from "../internal/errors.ts";
import { ownCertificateProblem } from "../internal/network/certificates.ts";
import type { Certificate } from "../internal/network/listener.ts";

/** The options of a server that decide which clients it lets in. */
export interface Admission {
  readonly hostname: string;
  readonly port: number;
  readonly tls?: Certificate;
  readonly tokens?: TokenVerifier;
  readonly anonymous?: boolean;
  readonly allowedOrigins?: readonly string[];
}

/**
 * Returns the policy for the web pages that may use a server.
 *
 * @param served what the server serves, for the error
 * @param options of the server
 * @throws {BusError} If other machines could use the server without a token, and `anonymous` does not allow it.
 */
export function originPolicyOf(served: string, options: Admission): OriginPolicy {
  const { hostname, port, tls, tokens, anonymous = false, allowedOrigins: allowed = [] } = options;
  const ownHost = hostAndPort(hostname, port);
  const loopback = isLoopback(hostname);
  if (!loopback && tokens === undefined && !anonymous) {
    throw new BusError(
      `cannot serve ${served} on ${ownHost}: other machines can reach it; pass tokens, or anonymous: true`,
    );
  }
  const addressesOnly = (tokens === undefined || anonymous) && tls === undefined;
  return new OriginPolicy({ loopback, addressesOnly, allowed, ownHost });
}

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
    throw new BusError(`cannot listen at ${address}: ${ownCertificateProblem(error) ?? reasonOf(error)}${remedy}`, {
      cause: error,
    });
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
    throw new BusError(`cannot use the new certificate: ${ownCertificateProblem(error) ?? reasonOf(error)}`, {
      cause: error,
    });
  }
}
