/**
 * The one rule for proxies: which proxy of the environment, if any, a client of HTTP or WebSocket uses for a URL.
 *
 * | URL | proxy |
 * | --- | --- |
 * | of this machine, or of a host in `NO_PROXY` | none |
 * | `ws:`, `http:` | `HTTP_PROXY`, else `ALL_PROXY` |
 * | `wss:`, `https:` | `HTTPS_PROXY`, else `ALL_PROXY` |
 *
 * WORKAROUND(Deno 2.9.6): Deno reads the same variables, even without the permission, but by another rule. It sends
 * requests for this machine to the proxy, prefers `ALL_PROXY`, and knows no ports in `NO_PROXY`. Its errors do not name
 * the proxy.
 *
 * @module
 */
import { getDenoRuntime } from "../runtime/deno.ts";
import { formatCauseChain, formatRootCause } from "../runtime/errors.ts";
import { AddressRange, decodePercentEscapes, formatUrlHostPort, isLoopback, stripBrackets } from "./address.ts";
import { isNonTlsResponse } from "./certificates.ts";

/** The variables of the rule. Of each pair, the one in capitals counts first. */
const PROXY_VARIABLES: readonly string[] = [
  "HTTP_PROXY",
  "http_proxy",
  "HTTPS_PROXY",
  "https_proxy",
  "ALL_PROXY",
  "all_proxy",
  "NO_PROXY",
  "no_proxy",
  "REQUEST_METHOD",
];

/** The values of those {@linkcode PROXY_VARIABLES} that are set and not empty. */
export type ProxyVariables = Readonly<Record<string, string | undefined>>;

/** A proxy that the environment names. */
export interface Proxy {
  /** The proxy's name in errors, without its login, such as `the proxy http://proxy:3128 of HTTP_PROXY`. */
  readonly name: string;
  /** The variable that names the proxy. */
  readonly variable: string;
  /** The proxy's URL, with its login; `undefined` if the variable has no URL of a known kind of proxy. */
  readonly url: URL | undefined;
}

/** The variables as they were before this thread lost the permission to read them. */
let cachedVariables: ProxyVariables | undefined;

/** Returns the variables. There are none in other runtimes than Deno, or if the program may not read them all. */
export function readProxyVariables(): ProxyVariables {
  if (cachedVariables !== undefined) return cachedVariables;
  const deno = getDenoRuntime();
  const isReadable = (variable: string) => deno?.permissions.querySync({ name: "env", variable }).state === "granted";
  if (deno === undefined || !PROXY_VARIABLES.every(isReadable)) return {};
  return Object.fromEntries(PROXY_VARIABLES.map((name) => [name, deno.env.get(name) || undefined]));
}

/** Whether {@linkcode selectProxy} knows the environment. */
export function canReadProxyVariables(): boolean {
  return Object.keys(readProxyVariables()).length > 0;
}

/** Makes this thread use variables that it may not read, or soon may not. */
export function cacheProxyVariables(variables: ProxyVariables): void {
  cachedVariables = variables;
}

/**
 * Fixes the proxy selection for a URL in a process that is about to drop its permission for the environment. This may
 * add the host to `NO_PROXY` permanently. A worker also needs {@linkcode cacheProxyVariables}.
 */
export function freezeProxySettings(url: URL): void {
  cacheProxyVariables(readProxyVariables());
  if (needsExemption(url)) exemptHost(url);
}

/**
 * Returns the proxy for a URL; `undefined` if a client connects directly.
 *
 * @param url an `http:`, `https:`, `ws:` or `wss:` URL
 * @param variables the proxy variables `@default those of this process`
 */
export function selectProxy(url: URL, variables: ProxyVariables = readProxyVariables()): Proxy | undefined {
  const noProxyEntries = (variables.NO_PROXY ?? variables.no_proxy ?? "").toLowerCase().split(/[\s,]+/);
  if (isLoopback(url.hostname) || noProxyEntries.some((entry) => matchesNoProxyEntry(entry, url))) return undefined;
  const schemeVariables = /^(?:wss|https):/.test(url.protocol)
    ? ["HTTPS_PROXY", "https_proxy"]
    // In a CGI script, any visitor can set HTTP_PROXY with the header Proxy.
    : [...variables.REQUEST_METHOD === undefined ? ["HTTP_PROXY"] : [], "http_proxy"];
  const variable = [...schemeVariables, "ALL_PROXY", "all_proxy"].find((name) => variables[name] !== undefined);
  return variable === undefined ? undefined : parseProxy(variable, variables[variable] ?? "");
}

/** Whether an entry of `NO_PROXY` stands for the host of a URL. */
function matchesNoProxyEntry(entry: string, url: URL): boolean {
  if (entry === "*") return true;
  const [, host = entry, port] = /^(\[.*\]|[^:]*)(?::(\d+))?$/.exec(entry) ?? [];
  if (port !== undefined && !formatUrlHostPort(url).endsWith(`:${port}`)) return false;
  const normalizeHost = (name: string) => stripBrackets(name).replace(/^\*?\.|\.$/g, "");
  const [entryHost, urlHost] = [normalizeHost(host), normalizeHost(url.hostname)];
  return AddressRange.parse(entryHost)?.has(urlHost) ?? `.${urlHost}`.endsWith(`.${entryHost}`);
}

function parseProxy(variable: string, value: string): Proxy {
  const text = value.includes("://") ? value : `http://${value}`;
  const url = /^(?:https?|socks5h?):\/\/[^/]/i.test(text) && URL.canParse(text) ? new URL(text) : undefined;
  // With a / or a # in its password, the host of the URL is a part of the login.
  if (url === undefined || `${url.pathname}${url.search}${url.hash}`.includes("@")) {
    return { name: `the proxy of ${variable}`, variable, url: undefined };
  }
  if (url.protocol.startsWith("socks")) url.port ||= "1080";
  return { name: `the proxy ${url.protocol}//${url.host} of ${variable}`, variable, url };
}

/** Returns the user name and the password in the URL of a proxy, if it has them. */
export function parseUrlCredentials({ username, password }: URL): { username: string; password: string } | undefined {
  if (username === "" && password === "") return undefined;
  return { username: decodePercentEscapes(username), password: decodePercentEscapes(password) };
}

/** Returns each `HOST:PORT` that a client needs the permission for, to reach a URL. */
export function listRequiredHosts(url: URL): string[] {
  return [url, selectProxy(url)?.url].filter((hop) => hop !== undefined).map(formatUrlHostPort);
}

/** Whether a client must connect to a URL directly, while Deno might use a proxy. */
function needsExemption(url: URL): boolean {
  const variables = readProxyVariables();
  const isProxy = (name: string) => /^(?:https?|all)_/i.test(name) && variables[name] !== undefined;
  return PROXY_VARIABLES.some(isProxy) && selectProxy(url, variables) === undefined;
}

/**
 * Adds the host of a URL to `NO_PROXY`. WORKAROUND(Deno 2.9.6): Deno has no option for a direct connection.
 *
 * @returns a function that restores the variable
 */
function exemptHost(url: URL): () => void {
  const env = getDenoRuntime()?.env;
  const previous = env?.get("NO_PROXY");
  const entries = [previous || env?.get("no_proxy"), stripBrackets(url.hostname)];
  env?.set("NO_PROXY", entries.filter(Boolean).join());
  return () => previous === undefined ? env?.delete("NO_PROXY") : env?.set("NO_PROXY", previous);
}

/** A client of `Deno.createHttpClient`. */
export interface HttpClient {
  /** Frees the client. Its open connections stay. */
  close(): void;
}

/**
 * Creates the `client` for a `fetch` or a `WebSocket` of Deno. The caller closes it.
 *
 * @param url an `http:`, `https:`, `ws:` or `wss:` URL
 * @param ca additional certificates to trust, in PEM format
 * @returns `undefined` if the default of the runtime is right
 * @throws {Error} If the proxy cannot be used. {@linkcode explainProxyError} explains the error.
 */
export function createProxyAwareClient(url: URL, ca: string | undefined): HttpClient | undefined {
  const proxy = selectProxy(url);
  const isExempt = needsExemption(url);
  if (proxy === undefined && ca === undefined && !isExempt) return undefined;
  if (proxy !== undefined && proxy.url === undefined) throw new Error(INVALID_PROXY_URL_REASON);
  // If the variables are cached, `freezeProxySettings` has made the exemption.
  const restore = isExempt && cachedVariables === undefined ? exemptHost(url) : undefined;
  try {
    return getDenoRuntime()?.createHttpClient({
      caCerts: ca === undefined ? [] : [ca],
      proxy: proxy?.url &&
        { url: `${proxy.url.protocol}//${proxy.url.host}`, basicAuth: parseUrlCredentials(proxy.url) },
    });
  } finally {
    restore?.();
  }
}

/**
 * Sends a request as `fetch` does, through the proxy that {@linkcode selectProxy} selects.
 *
 * @param url an `http:` or `https:` URL
 * @param ca additional certificates to trust, in PEM format
 * @throws {Error} If there is no response, or the proxy sends an error of its own.
 */
export async function fetchWithProxy(url: URL, init: RequestInit, ca: string | undefined): Promise<Response> {
  const client = createProxyAwareClient(url, ca);
  if (client === undefined) return await fetch(url, init);
  // Only Deno's types have this option.
  const response = await fetch(url, { ...init, client } as RequestInit).finally(() => client.close());
  const { status, headers } = response;
  // Without TLS, a proxy answers in the place of the server. Its errors are web pages, and those of Ollie never are.
  const isProxyResponse = status === 407 || (status >= 400 && /html/i.test(headers.get("content-type") ?? ""));
  if (!isProxyResponse || url.protocol !== "http:" || selectProxy(url) === undefined) return response;
  await response.body?.cancel();
  throw new ProxyRefusalError(status);
}

/** Errors of Deno about the first hop, which is the proxy if there is one. */
const UNREACHABLE_PATTERN = /tcp connect error|dns error|Proxy server unreachable/;

const INVALID_PROXY_URL_REASON = "the variable has no URL of a proxy";

/** The error for a status with which a proxy has answered. {@linkcode explainProxyError} explains it. */
export class ProxyRefusalError extends Error {
  readonly status: number;

  constructor(status: number) {
    super(`the proxy has answered ${status}`);
    this.status = status;
  }
}

/** Whether an error proves that the proxy was reached, and has not let the client through. */
export function isProxyRefusal(error: unknown): boolean {
  return error instanceof ProxyRefusalError ||
    /unsuccessful tunnel|proxy authentication required/.test(formatCauseChain(error));
}

/**
 * Explains why a client has not reached a URL through its proxy.
 *
 * @param url an `http:`, `https:`, `ws:` or `wss:` URL
 * @param error a thrown value, or the text of an error
 * @returns `REASON; REMEDY`; `undefined` if the URL has no proxy
 */
export function explainProxyError(url: URL, error: unknown): string | undefined {
  const proxy = selectProxy(url);
  if (proxy === undefined) return undefined;
  const { name, variable } = proxy;
  const causes = formatCauseChain(error);
  const target = formatUrlHostPort(url);
  const bypass = `or add ${url.hostname} to NO_PROXY`;
  if (proxy.url === undefined) {
    return `${variable} is not the URL of a proxy; write http://HOST:PORT (or https:// or socks5://), ` +
      `with any login %-encoded, ${bypass}`;
  }
  const status = error instanceof ProxyRefusalError ? error.status : "no tunnel";
  if (status === 401 || status === 407 || /proxy authentication required|auth failure|auth methods/i.test(causes)) {
    return `${name} requires a login, or does not accept this one; write USER:PASSWORD@ before its host`;
  }
  if (isProxyRefusal(error)) {
    return `${name} does not connect to ${target} (${status}); check the server there, the login in ${variable} ` +
      `and the ports that the proxy allows, ${bypass}`;
  }
  if (isNonTlsResponse(error)) {
    return `${name} or the server at ${target} does not speak TLS; correct the scheme in ${variable} or in the address`;
  }
  const detail = formatRootCause(error);
  return UNREACHABLE_PATTERN.test(causes)
    ? `${name} does not answer (${detail}); correct ${variable}, ${bypass}`
    : `no answer comes through ${name} (${detail}); check the proxy and the server at ${target}, ${bypass}`;
}

/**
 * Explains why a client has not reached a URL, if Deno may have used a proxy that this program may not read from the
 * environment. A direct connection would show whether it has, but the user may have chosen the proxy to prevent one.
 *
 * @param url an `http:`, `https:`, `ws:` or `wss:` URL
 * @param error the value that a request has thrown
 * @returns `REASON; REMEDY`; `undefined` if no such proxy can be the cause
 */
export function explainHiddenProxyError(url: URL, error: unknown): string | undefined {
  const isReadable = canReadProxyVariables();
  if (isReadable || !(UNREACHABLE_PATTERN.test(formatCauseChain(error)) || isProxyRefusal(error))) return undefined;
  const cause = formatRootCause(error);
  return `no answer comes from the server, or from the proxy if a variable such as HTTP_PROXY is set (${cause}); ` +
    `start the server, or add ${url.hostname} to NO_PROXY`;
}
