/**
 * `ollie hub`: a bus for browsers and services, over WebSocket and HTTP.
 *
 * @module
 */
import { findBackend } from "../../../backends/registry.ts";
import { withoutLogin } from "../../../bus/address.ts";
import { defaultTransport, type HubTransport, SHORT_CONNECTIONS } from "../../../hub/options.ts";
import { RESERVED_FILES } from "../../../internal/network/accept.ts";
import { AddressRange, hostAndPort, isLoopback } from "../../../internal/network/address.ts";
import { certificateProblem, isAnsweredWithoutTls } from "../../../internal/network/certificates.ts";
import { hostsToReach, settleProxy } from "../../../internal/network/proxy.ts";
import { CommandError, UsageError } from "../../errors.ts";
import { checkOperands, type GivenOptions, HELP_OPTION, parseArgs, printHelp } from "../../options/args.ts";
import { BACKEND_OPTIONS, readCa } from "../../options/backend.ts";
import { busAddress } from "../../options/bus.ts";
import type { Command } from "../../options/command.ts";
import { readOptionFile } from "../../options/file.ts";
import { RETAIN_OPTION } from "../../options/limits.ts";
import { parseListen, parseOrigin } from "../../options/network.ts";
import { parseBytes, parseCount } from "../../options/quantity.ts";
import { logLine } from "../../output/failure.ts";
import { LOG_OPTION, useLogFormat } from "../../output/log.ts";
import { keepPermissions } from "../../sandbox/permissions.ts";
import { askHealth } from "../../sandbox/port_owner.ts";
import {
  checkFileNames,
  FILE_OPTIONS,
  keysUrlOf,
  pathsOf,
  portToServe,
  readHubFiles,
  reloadFiles,
} from "../../sandbox/server_files.ts";
import { beginServer, readServedBus, runSandboxed } from "../../sandbox/supervisor.ts";
import { IROH_OPTIONS, parseIrohOptions, serveIrohTo } from "./iroh_clients.ts";
import type { HubSettings } from "./worker.ts";

const WHO = "ollie hub";

/** Files that the server opens besides its connections, with a reserve. */
const SPARE_FILES = 2 * RESERVED_FILES;

/** Maximum time for the answer to `--check`, in milliseconds. Docker's limit for a health check is the same. */
const CHECK_MS = 30_000;

/** Maximum time to find out whether a server that has failed `--check` speaks TLS, in milliseconds. */
const TLS_PROBE_MS = 1000;

const TRANSPORTS = ["deno", "ws"] as const satisfies readonly HubTransport[];

const options = {
  listen: { short: "l", value: "[HOST:]PORT", help: "listen at this address (default: 127.0.0.1:8080)" },
  check: {
    help:
      "exit with 0 if a hub answers at --listen, else with 1; this starts no hub; add --cert or --ca if the hub speaks TLS",
  },
  "reuse-port": {
    help:
      "share the port with other hubs that have this option; to replace a hub without refusing a client, start a new one, then stop the old one",
  },
  transport: {
    value: "NAME",
    suggestions: TRANSPORTS,
    help:
      "serve with deno, which has HTTP/2, or with ws, which withstands hostile clients (default: ws beyond loopback or with --trust-proxy, else deno)",
  },
  ...FILE_OPTIONS,
  anonymous: { help: "also accept clients without a token" },
  "allow-origin": {
    value: "ORIGIN",
    many: true,
    help: "accept pages of ORIGIN, such as https://example.com; repeat it for several",
  },
  "trust-proxy": {
    value: "ADDRESS",
    many: true,
    help:
      "take the addresses of clients from the X-Forwarded-For of the proxy at ADDRESS, such as 127.0.0.1 or 10.0.0.0/8; repeat it for several",
  },
  "max-buffer": {
    value: "BYTES",
    help: "queue at most BYTES a connection (default: 1M); the hub closes a connection that needs more",
  },
  "max-connections": {
    value: "N",
    help:
      "accept at most N connections (default: 10000); these are WebSockets and streams; other requests have 64 more",
  },
  "max-message": { value: "BYTES", help: "refuse events longer than BYTES (default: 1M)" },
  "max-subscriptions": { value: "N", help: "accept at most N filters a connection (default: 10000)" },
  ...IROH_OPTIONS,
  ...RETAIN_OPTION,
  ...LOG_OPTION,
  verbose: { short: "v", help: "report connections and refused requests on standard error" },
  ...HELP_OPTION,
} as const;

/** Its command line, for help, completions and the manual. */
export const command: Command = {
  name: "hub",
  operands: [{ value: "BUS", optional: true, suggestions: ["mem:"] }],
  description: `Serve a bus over WebSocket and HTTP, until SIGINT or SIGTERM. BUS is a directory, another server's
address, or mem:, a bus in memory that ends with the hub (default: $OLLIE_BUS, or mem:). A missing directory is created.

A client sends {"type":"__subscribe","payload":{"topic":FILTER}} and receives the events that match; it publishes by
sending {"type":TOPIC,"payload":...}. There are POST /pub/TOPIC, GET /sub/FILTER (Server-Sent Events),
GET /last/TOPIC, /healthz and /metrics, too, and at / a page that shows the events.`,
  options,
  examples: [
    ["ollie hub /tmp/a", "serve the directory /tmp/a to this machine"],
    ["ollie hub --iroh --iroh-key k /tmp/a", "serve other machines, even if this one has no public address"],
    ["curl -d red http://127.0.0.1:8080/pub/color", "publish an event"],
    ["curl -N http://127.0.0.1:8080/sub/color", "print the events of the topic color"],
    [
      "ollie hub -l 0.0.0.0:443 --cert c.pem --key k.pem --tokens t /tmp/a",
      "serve other machines, to clients with a token",
    ],
  ],
};

/**
 * Runs `ollie hub`.
 *
 * @param args the arguments after the subcommand
 * @returns the exit status
 */
export async function run(args: readonly string[]): Promise<number> {
  const { values, given, operands } = parseArgs(options, args, BACKEND_OPTIONS);
  if (values.help) return await printHelp(command);
  useLogFormat(values.log);
  checkOperands(operands, 1);
  const bus = busAddress(operands[0], { otherwise: "mem:" });
  if (/^\d+$/.test(bus)) {
    throw new UsageError(
      `${bus} is a port, not a bus: write --listen ${bus}, or ./${bus} for a directory with this name`,
    );
  }
  const { hostname = "127.0.0.1", port: asked } = parseListen("--listen", values.listen ?? "8080");
  if (values.check) return await checkHealth(hostname, asked, values.cert, given);
  checkFileNames(values);
  const port = await portToServe(hostname, asked);
  if (isAddressOf(bus, port)) {
    throw new UsageError(`cannot serve ${withoutLogin(bus)}: it is the address of this hub; name another bus`);
  }
  const loopback = isLoopback(hostname);
  if (!loopback && values.tokens === undefined && values.jwks === undefined && !values.anonymous) {
    throw new UsageError(
      `other machines can reach ${hostname}: name the tokens of its clients with --tokens FILE, or accept all with --anonymous`,
    );
  }
  const maxMessage = parseBytes(values["max-message"] ?? "1M", "--max-message");
  const maxBuffer = parseBytes(values["max-buffer"] ?? "1M", "--max-buffer");
  const maxConnections = parseCount(values["max-connections"] ?? "10000", "--max-connections");
  const maxSubscriptions = parseCount(values["max-subscriptions"] ?? "10000", "--max-subscriptions");
  const allowedOrigins = values["allow-origin"].map(parseOrigin);
  const irohOptions = parseIrohOptions(values, port);
  const trustedProxies = values["trust-proxy"].map(checkProxy);
  const transport = parseTransport(values.transport ?? defaultTransport(hostname, trustedProxies));
  const keysUrl = keysUrlOf(values);
  const keysCa = keysUrl && await readCa(given);
  if (keysUrl !== undefined) settleProxy(keysUrl);
  // The server of the keys may be the only one that needs --ca.
  const { ca: _ca, ...withoutCa } = given;
  const isCaOfKeys = keysUrl !== undefined && findBackend(bus).options.ca === undefined;
  const served = await readServedBus(bus, isCaOfKeys ? withoutCa : given, values.retain);
  const clients = new MessageChannel();
  // The library of Iroh can be loaded only before the process drops its permissions, and not in the worker.
  await using iroh = irohOptions && await serveIrohTo(clients.port1, irohOptions);
  const process = beginServer();

  const changes = new MessageChannel();
  using _ = reloadFiles(WHO, values, changes.port1);
  return await runSandboxed<HubSettings>({
    ...process,
    who: WHO,
    log: values.log,
    module: new URL("./worker.ts", import.meta.url),
    served,
    access: { hosts: [hostAndPort(hostname, port), ...keysUrl === undefined ? [] : hostsToReach(keysUrl)] },
    settings: {
      hostname,
      port,
      transport,
      reusePort: values["reuse-port"],
      files: await readHubFiles(WHO, values),
      keysCa,
      changes: changes.port2,
      anonymous: values.anonymous,
      allowedOrigins,
      trustedProxies,
      maxBuffer,
      maxConnections,
      openConnections: connectionsToOpen(maxConnections, transport === "ws" ? values.cert : undefined),
      maxMessage,
      maxSubscriptions,
      verbose: values.verbose,
      clients: clients.port2,
    },
    kept: pathsOf(values).length === 0 ? [] : ["read"],
    listening: (addresses) => {
      // The address contains a secret, so do not print it on standard error.
      if (iroh !== undefined) console.log(iroh.address);
      return addresses;
    },
    details: [
      `transport ${transport}`,
      ...values.verbose ? [`serving ${bus === "mem:" ? "mem:, which keeps nothing" : withoutLogin(bus)}`] : [],
    ].join(", "),
  }, [clients.port2, changes.port2]);
}

/**
 * Runs `ollie hub --check`. It speaks TLS if it is given a certificate to trust.
 *
 * @throws {CommandError} If no hub answers.
 */
async function checkHealth(hostname: string, port: number, cert: string | undefined, given: GivenOptions) {
  const own = cert === undefined ? [] : [await readOptionFile("--cert", cert)];
  const trusted = cert === undefined && given.ca === undefined ? undefined : [...own, await readCa(given)].join("\n");
  keepPermissions("net");
  const { isHub, error } = await askHealth(hostname, port, CHECK_MS, trusted);
  if (isHub) return 0;
  const address = hostAndPort(hostname, port);
  let problem = certificateProblem(error);
  if (isAnsweredWithoutTls(error)) problem = "the server there does not speak TLS; leave out --cert and --ca";
  else if (trusted === undefined && error !== undefined) {
    const overTls = await askHealth(hostname, port, TLS_PROBE_MS, "");
    const hasTls = overTls.isHub || certificateProblem(overTls.error) !== undefined;
    if (hasTls) problem = "the server there requires TLS; add its --cert, or --ca with the certificate of the issuer";
  }
  throw new CommandError(
    problem === undefined ? `no hub answers at ${address}` : `cannot check ${address}: ${problem}`,
  );
}

/**
 * Returns the maximum number of open connections. Not every system lets a server close a connection during its TLS
 * handshake. So the process must be able to open as many files as connections.
 */
function connectionsToOpen(maxConnections: number, certificate: string | undefined): number {
  const wanted = maxConnections + SHORT_CONNECTIONS;
  if (certificate === undefined) return wanted;
  const openable = countOpenable(certificate, wanted + SPARE_FILES) - SPARE_FILES;
  if (openable >= wanted) return wanted;
  const most = Math.max(1, openable);
  logLine(
    WHO,
    `this process cannot open enough files for ${maxConnections} connections, and accepts ${most}: ` +
      "raise the limit with ulimit -n, or LimitNOFILE= of a systemd unit",
    { level: "warning" },
  );
  return most;
}

function parseTransport(text: string): HubTransport {
  const transport = TRANSPORTS.find((name) => name === text);
  if (transport !== undefined) return transport;
  throw new UsageError(`--transport takes ${TRANSPORTS.join(" or ")}, not ${JSON.stringify(text)}`);
}

function checkProxy(text: string): string {
  if (AddressRange.parse(text) !== undefined) return text;
  throw new UsageError(
    `--trust-proxy takes an IP address, or a range such as 10.0.0.0/8, not ${JSON.stringify(text)}`,
  );
}

/**
 * Whether a bus is the hub on this machine at a port. Without an operand, the bus comes from `$OLLIE_BUS`, which may
 * name this hub for its clients.
 */
function isAddressOf(bus: string, port: number): boolean {
  if (!/^wss?:/i.test(bus) || !URL.canParse(bus)) return false;
  const url = new URL(bus);
  return isLoopback(url.hostname) && Number(url.port || (url.protocol === "wss:" ? 443 : 80)) === port;
}

/**
 * Counts how many more files can be opened, by opening one again and again. Ten thousand take about 50 ms.
 *
 * Deno reports the limit only to a program with every permission.
 * So this module opens files to find the limit.
 *
 * @param path a file that can be read
 * @param most the number to stop at
 * @returns the number of files, at most `most`
 */
function countOpenable(path: string, most: number): number {
  using files = new DisposableStack();
  for (let count = 0; count < most; count++) {
    try {
      files.use(Deno.openSync(path));
    } catch {
      return count;
    }
  }
  return most;
}
