/**
 * Proxies and certificates for the clients of a hub, and the reasons of their errors. Only Deno lets a program choose
 * them. Other runtimes have their own settings for both.
 *
 * @module
 */
import { caProblem, certificateProblem, isAnsweredWithoutTls } from "../../network/certificates.ts";
import {
  clientFor,
  fetchByRule,
  hiddenProxyProblem,
  isProxyRefusal,
  proxyFor,
  proxyProblem,
} from "../../network/proxy.ts";

/**
 * The functions that need Deno; `undefined` in another runtime. The bundles for browsers define `globalThis.Deno`, and
 * so leave out their code. The cast is for runtimes whose types lack that member.
 */
export const denoNetwork = (globalThis as { readonly Deno?: unknown }).Deno === undefined
  ? undefined
  : { caProblem, certificateProblem, fetchByRule, openWebSocket, proxyName, requestReason, webSocketReason };

/** Returns the name of the proxy for a hub's URL, if it has one. */
function proxyName(url: string): string | undefined {
  return proxyFor(new URL(url))?.name;
}

/** Opens a WebSocket through the proxy that the environment configures. It also trusts the certificates in `ca`. */
function openWebSocket(url: string, protocols: string[], ca: string | undefined): WebSocket {
  const client = clientFor(new URL(url), ca);
  try {
    // Only Deno's types have these options.
    return Reflect.construct(WebSocket, [url, client === undefined ? protocols : { protocols, client }]);
  } finally {
    client?.close();
  }
}

/** Explains the error of a WebSocket, if it proves a fault of the certificate or a refusal by the proxy. */
function webSocketReason(url: string, reason: string): string | undefined {
  return distrustOf(url, reason) ?? (isProxyRefusal(reason) ? proxyProblem(new URL(url), reason) : undefined);
}

/** Explains the error of an HTTP request, if the certificate, the proxy or a server without TLS may be the cause. */
function requestReason(url: string, error: unknown): string | undefined {
  const known = distrustOf(url, error) ?? proxyProblem(new URL(url), error) ??
    hiddenProxyProblem(new URL(url), error);
  if (known !== undefined || !isAnsweredWithoutTls(error)) return known;
  return `the server there does not speak TLS; if that is intended, use ${new URL(url.replace("wss:", "ws:"))}`;
}

/** Explains an error about a certificate. A proxy may have replaced that of the hub with its own. */
function distrustOf(url: string, error: unknown): string | undefined {
  const problem = certificateProblem(error);
  const proxy = proxyName(url);
  return problem === undefined || proxy === undefined ? problem : `${problem}; the certificate may be that of ${proxy}`;
}
