/**
 * The checks of `ollie doctor` for a server: whether it answers, and for a hub its token, clock and version, too.
 *
 * @module
 */
import { parseHubAddress } from "../../../backends/hub/address.ts";
import { explainRequestFailure, explainUpgradeStatus } from "../../../backends/hub/connect_error.ts";
import { explainLongToken, type HubResponse, sendHubRequest } from "../../../backends/hub/http_request.ts";
import type { RawBus } from "../../../core/bus/bus.ts";
import { listCapabilities } from "../../../core/bus/capabilities.ts";
import { selectProxy } from "../../../platform/network/proxy.ts";
import { awaitResponse, isTimeout } from "../../../platform/network/response_timeout.ts";
import { errorMessage, tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { VERSION } from "../../../platform/runtime/version.ts";
import { CLOCK_TOLERANCE_MS } from "./directory_checks.ts";
import { errorToFinding, type Finding, note, ok, problem } from "./finding.ts";
import { checkGroups } from "./group_checks.ts";

/** A hub's response to `GET /access`. */
interface HubAccess {
  readonly name: string | undefined;
  readonly version: string;
  readonly time: string;
  /** Why the hub is not ready. */
  readonly outage: string | undefined;
  /** The lines and files of tokens or keys that have an error. */
  readonly tokenFaults: readonly unknown[];
}

/** Checks any server. */
export async function checkServer(address: string, pendingBus: Promise<RawBus>): Promise<readonly Finding[]> {
  return await checkBus(address, pendingBus, "start the server, or correct the address");
}

/**
 * Checks a hub.
 *
 * @param ca additional certificates to trust, in PEM format
 */
export async function checkHub(address: string, pendingBus: Promise<RawBus>, ca?: string): Promise<readonly Finding[]> {
  const parsed = parseHubAddress(address, undefined, ca);
  const proxy = selectProxy(new URL(parsed.url));
  const proxySuffix = proxy === undefined ? "" : ` through ${proxy.name}`;
  const startedAt = Date.now();
  let response: HubResponse;
  try {
    response = await sendHubRequest(parsed, "GET", "access", undefined);
  } catch (error) {
    const reason = await explainRequestFailure(parsed, error);
    return [
      errorToFinding("server", `${parsed.url} cannot be reached: ${reason}`, "start the hub, or correct the address"),
    ];
  }
  const roundTripMidpoint = (startedAt + Date.now()) / 2;
  const { status, code, text } = response;
  const reached = ok("server", `${parsed.url} answers${proxySuffix}`);
  if (status === 401 && code !== undefined) {
    return [
      reached,
      problem(
        "token",
        text.trimEnd(),
        "write the token as in OLLIE_BUS=ws://:TOKEN@HOST, or check its line with ollie token list FILE",
      ),
    ];
  }
  if (status === 503 && code !== undefined) return [reached, errorToFinding("token", text.trimEnd(), "retry later")];
  if (code === undefined && (status === 502 || status === 504)) {
    return [errorToFinding("server", explainUpgradeStatus(status, undefined), "")];
  }
  const tokenFault = explainLongToken(status, response.tokenLength);
  if (tokenFault !== undefined) return [reached, errorToFinding("token", tokenFault, "")];
  const access = status === 200 ? parseAccess(text) : undefined;
  if (access === undefined) {
    return [problem("server", `${parsed.url} is not a hub: ${status} ${text.split("\n")[0]}`, "correct the address")];
  }
  return [
    reached,
    ok("token", access.name === undefined ? "the hub asks for no token" : `the hub knows you as ${access.name}`),
    ...access.tokenFaults.map((fault) =>
      problem("tokens", `${fault} has an error`, "read the reason in the hub's log, and correct it before a restart")
    ),
    ...access.outage !== undefined
      ? [errorToFinding("bus", access.outage, "read the hub's log, and run ollie doctor on its bus")]
      // Some proxies pass HTTP, but no WebSocket.
      : await checkBus(parsed.url, pendingBus, "configure the proxy in front of the hub to forward WebSockets"),
    checkHubClock(access, roundTripMidpoint),
    access.version === VERSION ? ok("version", `the hub and this program have version ${VERSION}`) : note(
      "version",
      `the hub has version ${access.version}, this program ${VERSION}`,
      "update the older one",
    ),
  ];
}

function parseAccess(text: string): HubAccess | undefined {
  const access: unknown = tryOrUndefined(() => JSON.parse(text));
  // Only a hub answers with this field.
  if (typeof access !== "object" || access === null || !("subscribe" in access)) return undefined;
  const fields: Readonly<Record<string, unknown>> = { ...access };
  const getString = (name: string) => typeof fields[name] === "string" ? fields[name] : undefined;
  const [name, version, time, outage] = ["name", "version", "time", "outage"].map(getString);
  const tokenFaults = Array.isArray(fields.tokenFaults) ? fields.tokenFaults : [];
  return version === undefined || time === undefined ? undefined : { name, version, time, outage, tokenFaults };
}

/** Pings a bus, and asks for its identity and its groups. */
async function checkBus(address: string, pendingBus: Promise<RawBus>, remedy: string): Promise<Finding[]> {
  try {
    await using bus = await pendingBus;
    await awaitResponse(bus.ping());
    const identity = await awaitResponse(bus.identity());
    const features = listCapabilities(bus.capabilities).join(", ") || "none";
    const served = ok("bus", `${address} serves the bus ${identity} (capabilities: ${features})`);
    return [served, ...await awaitResponse(checkGroups(bus))];
  } catch (error) {
    if (isTimeout(error)) return [problem("bus", `${address} does not answer`, remedy)];
    return [errorToFinding("bus", errorMessage(error), remedy)];
  }
}

/** @param now the time on this machine when the hub read its clock, in milliseconds since 1970 */
function checkHubClock({ time }: HubAccess, now: number): Finding {
  const skewMs = Date.parse(time) - now;
  if (Math.abs(skewMs) <= CLOCK_TOLERANCE_MS) return ok("clock", "the clocks of the hub and of this machine agree");
  const seconds = (Math.abs(skewMs) / 1000).toFixed(1);
  return problem(
    "clock",
    `the clock of the hub is ${seconds} s ${skewMs > 0 ? "ahead of" : "behind"} that of this machine`,
    "set both by NTP",
  );
}
