/**
 * Proxies and certificates for the clients of a hub, and the reasons of their errors. Only Deno lets a program choose
 * them. Other runtimes have their own settings for both.
 *
 * @module
 */
import { explainCertificateError, findCaProblem, isNonTlsResponse } from "../../platform/network/certificates.ts";
import {
  explainHiddenProxyError,
  explainProxyError,
  fetchWithProxy,
  isProxyRefusal,
  selectProxy,
} from "../../platform/network/proxy.ts";
import { openWebSocket } from "../../platform/network/websocket_client.ts";
import { explainPermissionError } from "../../platform/runtime/errors.ts";

/**
 * The functions that need Deno; `undefined` in another runtime. The bundles for browsers define `globalThis.Deno`, and
 * so leave out their code. The cast is for runtimes whose types lack that member.
 */
export const denoNetwork = (globalThis as { readonly Deno?: unknown }).Deno === undefined ? undefined : {
  caProblem: findCaProblem,
  certificateProblem: explainCertificateError,
  explainPermissionError,
  fetchWithProxyAndCa: fetchWithProxy,
  openWebSocket,
  proxyName,
  requestReason,
  webSocketReason,
};

/** Returns the name of the proxy for a hub's URL, if it has one. */
function proxyName(url: string): string | undefined {
  return selectProxy(new URL(url))?.name;
}

/** Explains the error of a WebSocket, if it proves a fault of the certificate or a refusal by the proxy. */
function webSocketReason(url: string, reason: string, cause: unknown): string | undefined {
  const refusal = [cause, reason].find(isProxyRefusal);
  return explainUntrustedCertificate(url, reason) ?? (refusal ? explainProxyError(new URL(url), refusal) : undefined);
}

/** Explains the error of an HTTP request, if the certificate, the proxy or a server without TLS may be the cause. */
function requestReason(url: string, error: unknown): string | undefined {
  const knownReason = explainUntrustedCertificate(url, error) ?? explainProxyError(new URL(url), error) ??
    explainHiddenProxyError(new URL(url), error);
  if (knownReason !== undefined || !isNonTlsResponse(error)) return knownReason;
  return `the server there does not speak TLS; if that is intended, use ${new URL(url.replace("wss:", "ws:"))}`;
}

/** Explains an error about a certificate. A proxy may have replaced that of the hub with its own. */
function explainUntrustedCertificate(url: string, error: unknown): string | undefined {
  const problem = explainCertificateError(error);
  const proxy = proxyName(url);
  return problem === undefined || proxy === undefined ? problem : `${problem}; the certificate may be that of ${proxy}`;
}
