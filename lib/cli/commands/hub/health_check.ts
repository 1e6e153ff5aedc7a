/**
 * `ollie hub --check`: the health check of a running hub.
 *
 * @module
 */
import { joinHostPort } from "../../../platform/network/address.ts";
import { explainCertificateError, isNonTlsResponse } from "../../../platform/network/certificates.ts";
import { CommandError } from "../../errors.ts";
import type { BackendFlags } from "../../options/args.ts";
import { readCa } from "../../options/backend.ts";
import { readOptionFile } from "../../options/file.ts";
import { dropPermissionsExcept } from "../../sandbox/permissions.ts";

/** Maximum time for the answer to `--check`, in milliseconds. Docker's limit for a health check is the same. */
const HEALTH_CHECK_TIMEOUT_MS = 30_000;

/** Maximum time to find out whether a server that has failed `--check` speaks TLS, in milliseconds. */
const TLS_PROBE_TIMEOUT_MS = 1000;

/** The answer of a hub to `GET /healthz`. */
const HEALTHY_BODY = "ok\n";

/**
 * Runs `ollie hub --check`. It speaks TLS if it is given a certificate to trust.
 *
 * @returns the exit status
 * @throws {CommandError} If no hub answers.
 */
export async function checkHealth(
  hostname: string,
  port: number,
  cert: string | undefined,
  backendFlags: BackendFlags,
): Promise<number> {
  const ownCertificates = cert === undefined ? [] : [await readOptionFile("--cert", cert)];
  const trusted = cert === undefined && backendFlags.ca === undefined
    ? undefined
    : [...ownCertificates, await readCa(backendFlags)].join("\n");
  dropPermissionsExcept("net");
  const { isHub, error } = await probeHealth(hostname, port, HEALTH_CHECK_TIMEOUT_MS, trusted);
  if (isHub) return 0;
  const address = joinHostPort(hostname, port);
  let problem = explainCertificateError(error);
  if (isNonTlsResponse(error)) problem = "the server there does not speak TLS; leave out --cert and --ca";
  else if (trusted === undefined && error !== undefined) {
    const overTls = await probeHealth(hostname, port, TLS_PROBE_TIMEOUT_MS, "");
    const hasTls = overTls.isHub || explainCertificateError(overTls.error) !== undefined;
    if (hasTls) problem = "the server there requires TLS; add its --cert, or --ca with the certificate of the issuer";
  }
  throw new CommandError(
    problem === undefined ? `no hub answers at ${address}` : `cannot check ${address}: ${problem}`,
  );
}

/**
 * Asks whether a hub answers at an address of this machine. `fetch` would ask a proxy that the environment names.
 *
 * @param hostname a name or an address, an IPv6 one without brackets
 * @param timeoutMs how long to wait for an answer, in milliseconds
 * @param ca the certificates to trust, PEM, for a hub that speaks TLS
 * @returns whether a hub has answered, and the error if there was no response
 */
async function probeHealth(hostname: string, port: number, timeoutMs: number, ca?: string) {
  const { get } = ca === undefined ? await import("node:http") : await import("node:https");
  // The certificate is for the name that clients use, which need not be the address to listen at.
  const tlsOptions = { ca, checkServerIdentity: () => undefined };
  const options = { hostname, port, path: "/healthz", headers: { host: "localhost" }, agent: false, ...tlsOptions };
  return await new Promise<{ isHub: boolean; error?: Error }>((resolve) => {
    const request = get({ ...options, signal: AbortSignal.timeout(timeoutMs) }, (response) => {
      // Another server's answer may be endless, so this reads one chunk.
      response.once("data", (chunk) => {
        resolve({ isHub: response.statusCode === 200 && String(chunk) === HEALTHY_BODY });
        request.destroy();
      }).on("error", () => {});
    });
    request.on("error", (error) => resolve({ isHub: false, error })).on("close", () => resolve({ isHub: false }));
  });
}
