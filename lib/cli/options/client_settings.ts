/**
 * Prepares the connections of a command: its proxy, and the certificates that it trusts. Deno takes both from the
 * environment, which these functions change. Call them before the first connection, and before the process drops its
 * permissions.
 *
 * @module
 */
import { freezeProxySettings, selectProxy } from "../../platform/network/proxy.ts";
import { hasPermission } from "../../platform/runtime/system.ts";
import { readOptionalEnv } from "./environment.ts";

const CA_STORE_VARIABLE = "DENO_TLS_CA_STORE";
const CA_FILE_VARIABLE = "SSL_CERT_FILE";

/** Trusts the system's certificates, or those in `$SSL_CERT_FILE`, beside Mozilla's. A user's own choice stays. */
export function trustSystemCertificates(): void {
  if (isUnset(CA_STORE_VARIABLE)) Deno.env.set(CA_STORE_VARIABLE, "mozilla,system");
  // WORKAROUND(Deno 2.9.6): Deno would take an empty value for the name of a file.
  if (isUnset(CA_FILE_VARIABLE)) Deno.env.delete(CA_FILE_VARIABLE);
}

function isUnset(variable: string): boolean {
  return hasPermission("env", variable) && readOptionalEnv(variable) === undefined;
}

/** Prepares the connections to a URL of HTTP or WebSocket. */
export function prepareHttpClient(url: URL): void {
  freezeProxySettings(url);
  // WORKAROUND(Deno 2.9.6): Deno would read the certificates for a connection without TLS, too, and fail if their file
  // is missing.
  if ([url, selectProxy(url)?.url].some((hop) => /^(?:wss|https):/.test(hop?.protocol ?? ""))) {
    trustSystemCertificates();
  }
}
