/**
 * The headers that the event of a webhook keeps. Its sender cannot mark them with `Ollie-Header-`, and the operator
 * cannot change them. So the event keeps all that are safe to store, and no header is a reason to refuse a delivery.
 * The query of the URL becomes a header, too, since some senders put their only data there.
 *
 * @module
 */
import { REPLY_ERROR, REPLY_TO } from "../../../core/bus/request.ts";
import type { EventHeaders } from "../../../core/event/event.ts";
import {
  isHeaders,
  MAX_HEADER_CHARACTERS,
  PRIORITY_HEADER,
  PUBLISHED_BY,
  TTL_HEADER,
} from "../../../core/event/headers.ts";
import { decodePercentEscapes } from "../../../platform/network/address.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { readUrlToken } from "../../../protocols/credentials.ts";
import { decodeHeader, type HttpHeader, stripHttpPriority, toEventHeaders } from "../../http/event_message.ts";

/** The header with the query of the URL. */
export const QUERY_HEADER = "query";

/** Matches a name that only senders of webhooks use, such as `x-github-event` or `stripe-signature`. */
const WEBHOOK_HEADER_PATTERN = /^(?!ollie-header-|ce-).*\b(?:event|delivery|signature|webhook|svix)\b/;

/** Matches the name of a credential. Bitbucket names the kind of an event in `x-event-key`. */
const CREDENTIAL_HEADER_PATTERN =
  /auth(?!or\b)|cookie|token|secret|passw|pwd|\bpass\b|credential|session|jwt|oidc|assertion|(?<!event-)key\b/;

/** Matches the name of a credential in a query. It is narrower than that for a header, since a query also has data. */
const CREDENTIAL_PARAMETER_PATTERN =
  /(?:token|secret|key|cookie|credentials?|jwt|bearer|assertion|session|auth(?:orization)?|pass(?:w(?:or)?d|code|phrase)|\b(?:pass|pwd?|otp))\d*\b/;

/** Matches the name of an identifier, which may be all the data of a notice: `session_id`, or Jira's `issueKey`. */
const IDENTIFIER_PARAMETER_PATTERN = /-id$|\b(?:issue|project|order|object|event|partition)-key$/;

/** Matches the name of a public part of a signature, such as `paypal-auth-algo` or `github-public-key-identifier`. */
const SIGNATURE_PART_PATTERN = /\b(?:signature|nonce|timestamp|algo|algorithm|key-(?:id|identifier|version))$/;

/** Headers that describe the connection, the encoding of the body, or the response. */
const TRANSPORT_HEADER_PATTERNS: readonly RegExp[] = [
  /^(?:host|connection|keep-alive|upgrade|http2-settings|expect|te|trailer|transfer-encoding)$/,
  /^(?:content-length|content-encoding|accept(?:-.*)?|cache-control|pragma|origin|referer|sec-.*)$/,
  /^(?:dnt|upgrade-insecure-requests|early-data|last-event-id)$/,
  // Proxies add these. They have the address of the client, which subscribers may not see.
  /^(?:via|forwarded|cdn-loop|.*-ip|(?:proxy|x-forwarded|x-original|x-envoy|cf|tailscale)-.*)$/,
  // With these, a proxy signs each request that it passes on.
  /^(?:gap-signature|x-vercel-proxy-.*)$/,
];

/** Headers that have a meaning to Ollie, and the prefixes that NATS refuses. */
const RESERVED_NAMES: readonly string[] = [PUBLISHED_BY, REPLY_TO, REPLY_ERROR, TTL_HEADER, PRIORITY_HEADER];
const RESERVED_PREFIX = /^(?:ollie|nats)-/;

/** Maximum characters of the kept headers. The rest is for the name of the publisher. */
const MAX_CHARACTERS = MAX_HEADER_CHARACTERS - 1024;

/**
 * Whether a request is a webhook: its token is in the URL or in Basic authentication, or its headers show it.
 *
 * @param headers the headers of the request, if the caller has listed them
 */
export function isWebhookRequest(request: Request, headers: readonly HttpHeader[] = [...request.headers]): boolean {
  return readUrlToken(request) !== undefined || hasWebhookHeader(headers);
}

/** Whether the headers of a request show that it is a webhook. */
export function hasWebhookHeader(headers: readonly HttpHeader[]): boolean {
  return headers.some(([name]) => WEBHOOK_HEADER_PATTERN.test(name) && !isTransportHeader(name));
}

/**
 * Returns the query of a URL without credentials. The other parameters keep their order and their encoding, which a
 * signature may cover.
 *
 * @param token the sender's token
 * @param omitted the names of further parameters to leave out
 * @returns the query without its `?`; empty if no parameter remains
 */
export function extractQuery(url: string, token: string | undefined, omitted: readonly string[]): string {
  if (!url.includes("?")) return "";
  return new URL(url).search.slice(1).split("&").filter((parameter) => {
    const [name] = new URLSearchParams(parameter).keys();
    if (name === undefined || omitted.includes(name)) return false;
    // A value may be a URL with a query of its own.
    const innerNames = decodePercentEscapes(parameter).match(/(?<=[?&;])[\w.-]+(?==)/g) ?? [];
    return ![name, ...innerNames].some(isCredentialParameter) && !hasToken(parameter, token);
  }).join("&");
}

function isCredentialParameter(name: string): boolean {
  // `api_key` and `apiKey` become `api-key`.
  const words = name.replace(/(?<=[a-z])(?=[A-Z])|_/g, "-").toLowerCase();
  return CREDENTIAL_PARAMETER_PATTERN.test(words) && !IDENTIFIER_PARAMETER_PATTERN.test(words) &&
    !SIGNATURE_PART_PATTERN.test(words);
}

/**
 * Reads the headers of an event from those of a webhook. If they are too long together, the longest are dropped.
 *
 * @param query the result of {@linkcode extractQuery}
 * @param token the sender's token, which a proxy may have copied, with the URL, into a header of any name
 * @param isVerified whether the hub has verified the signature. It is then dropped, since it would let a subscriber
 * replay the request. Otherwise, a subscriber needs it to verify the request
 * @throws {HttpError} If the query is too long to keep.
 */
export function extractWebhookHeaders(
  headers: readonly HttpHeader[],
  query: string,
  token: string | undefined,
  isVerified: boolean,
): EventHeaders {
  const decoded = Object.fromEntries(headers.map(([name, value]) => [name, decodeHeader(value)]));
  const priority = stripHttpPriority(decoded.priority ?? "");
  if (priority === "") delete decoded.priority;
  else decoded.priority = priority;
  const safe = Object.entries({ ...decoded, ...toEventHeaders(headers) })
    .filter(([name, value]) => isHeaders({ [name]: value }) && isEventHeader(name) && !hasToken(value, token))
    .filter(([name]) => !isVerified || !name.includes("signature") || name.startsWith("ce-"));
  const queryHeader: [string, string] = [QUERY_HEADER, query];
  if (query !== "") safe.push(queryHeader);
  let characters = 0;
  const shortestFirst = safe.toSorted((one, other) => measureHeader(one) - measureHeader(other));
  const tooLong = new Set(shortestFirst.filter((header) => (characters += measureHeader(header)) > MAX_CHARACTERS));
  if (tooLong.has(queryHeader)) {
    throw new HttpError(
      400,
      `cannot accept the webhook: its query and headers have more than ${MAX_CHARACTERS} characters; ` +
        "send the data in the body",
    );
  }
  return Object.fromEntries(safe.filter((header) => !tooLong.has(header)));
}

/** Whether a header describes the event, so that subscribers may read it. */
function isEventHeader(name: string): boolean {
  // The attributes of a CloudEvent have names such as `partitionkey` and `authtype`.
  if (name.startsWith("ce-")) return true;
  if (RESERVED_NAMES.includes(name) || RESERVED_PREFIX.test(name)) return false;
  return !isCredentialName(name) && !isTransportHeader(name);
}

function isCredentialName(name: string): boolean {
  return CREDENTIAL_HEADER_PATTERN.test(name) && !SIGNATURE_PART_PATTERN.test(name);
}

/** Whether a text has the sender's token, or a URL with any token. */
function hasToken(text: string, token: string | undefined): boolean {
  return [text, decodePercentEscapes(text)].some((form) =>
    /[?&;]token=/.test(form) || (token !== undefined && form.includes(token))
  );
}

function isTransportHeader(name: string): boolean {
  return TRANSPORT_HEADER_PATTERNS.some((pattern) => pattern.test(name));
}

function measureHeader([name, value]: HttpHeader): number {
  return name.length + value.length;
}
