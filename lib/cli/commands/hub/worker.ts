/**
 * The part of `ollie hub` that parses clients' messages. It runs in a worker that may use only the bus.
 *
 * @module
 */
import { firstOf, type TokenVerifier } from "../../../auth/access.ts";
import type { HubTransport } from "../../../hub/options.ts";
import { serveHub, type ServeHubOptions } from "../../../hub/serve.ts";
import { hostAndPort } from "../../../internal/network/address.ts";
import { type LogDetails, logLine } from "../../output/failure.ts";
import { followChanges, type FollowedFiles, parseTokenSource, readTokenFile } from "../../sandbox/file_changes.ts";
import type { HubFiles } from "../../sandbox/server_files.ts";
import { listenOrNameOwner, serveSandboxed } from "../../sandbox/worker.ts";
import { LentStream } from "./stream_port.ts";

/** Settings of the hub, beside its bus. */
export interface HubSettings extends FollowedFiles {
  /** Where to listen: a name or an address, an IPv6 one without brackets. */
  readonly hostname: string;
  /** The port there. */
  readonly port: number;
  /** The server below the routes. */
  readonly transport: HubTransport;
  /** Whether to share the port with other hubs. */
  readonly reusePort: boolean;
  /** Further certificates to trust at the URL of `--jwks`, PEM. */
  readonly keysCa: string | undefined;
  /** Whether clients without a token may connect. */
  readonly anonymous: boolean;
  /** The origins of other pages that may connect. */
  readonly allowedOrigins: readonly string[];
  /** The addresses of the proxies whose `X-Forwarded-For` counts. */
  readonly trustedProxies: readonly string[];
  /** Maximum bytes queued for a connection. */
  readonly maxBuffer: number;
  /** Maximum number of WebSockets and streams. */
  readonly maxConnections: number;
  /** Maximum number of open connections. */
  readonly openConnections: number;
  /** Maximum bytes of a published event. */
  readonly maxMessage: number;
  /** Maximum number of filters of a connection. */
  readonly maxSubscriptions: number;
  /** Whether to log connections and refused requests. */
  readonly verbose: boolean;
  /** Receives a port for each client over Iroh, with the time that the client may be silent, in milliseconds. */
  readonly clients: MessagePort;
}

const WHO = "ollie hub";

const say = (message: string, details?: LogDetails) => logLine(WHO, message, details);

serveSandboxed<HubSettings>(WHO, async (settings, supervisor) => {
  const { hostname, port, files, anonymous, allowedOrigins, trustedProxies, maxConnections, maxSubscriptions } =
    settings;
  const { tls } = files;
  const onRefused = settings.verbose ? (reason: string) => say(`refused a request: ${reason}`) : undefined;
  const tokens = await readTokens(files, settings.keysCa, onRefused);
  const bus = await supervisor.openBus();
  const options: ServeHubOptions = {
    hostname,
    port,
    transport: settings.transport,
    reusePort: settings.reusePort,
    tls,
    tokens,
    anonymous,
    allowedOrigins,
    trustedProxies,
    maxConnections,
    maxTcpConnections: settings.openConnections,
    maxQueueBytes: settings.maxBuffer,
    maxMessageBytes: settings.maxMessage,
    maxSubscriptions,
    log: (message) => say(message, { level: "warning" }),
    onBackpressure: ({ id, name }, queuedBytes) =>
      say(`connection ${id}${named(name)} reads too slowly and was ended: ${queuedBytes} bytes waited for it`, {
        level: "warning",
        connection: id,
        client: name,
        queuedBytes,
      }),
    ...settings.verbose
      ? {
        onConnect: ({ id, name }) => say(`connection ${id}${named(name)} has come`, { connection: id, client: name }),
        onDisconnect: ({ id, name }) =>
          say(`connection ${id}${named(name)} has gone`, { connection: id, client: name }),
        onRefused,
      }
      : {},
  };
  const serving = listenOrNameOwner(
    hostAndPort(hostname, port),
    { hostname, port },
    () => serveHub(bus, options),
  );
  // Do not wait for the bus once the server is stopped, since the bus may be away for long.
  await using served = await Promise.race([serving, supervisor.stopped.then(() => undefined)]);
  if (served === undefined) return;
  settings.clients.onmessage = ({ data, ports: [port] }: MessageEvent<number | undefined>) => {
    served.accept(new LentStream(port, data));
  };
  followChanges(WHO, served, settings, (files) => readTokens(files, settings.keysCa, onRefused));
  supervisor.listening([served.url]);
  await supervisor.stopped;
});

function named(name: string | undefined): string {
  return name === undefined ? "" : ` (${JSON.stringify(name)})`;
}

/** Reads the tokens, and the keys of JSON Web Tokens. Returns `undefined` if the hub asks for no token. */
async function readTokens(
  files: HubFiles,
  ca: string | undefined,
  onRefused: ((reason: string) => void) | undefined,
): Promise<TokenVerifier | undefined> {
  const { jwt } = files;
  const verifiers: TokenVerifier[] = [];
  const tokens = await readTokenFile(WHO, files);
  if (tokens !== undefined) verifiers.push(tokens);
  if (jwt !== undefined) {
    // Load the library only if it is needed. The worker may read no modules, so write the name as a literal: Deno then
    // loads the module in advance.
    const { JwtTokens } = await import("../../../auth/jwt_tokens.ts");
    const onKeysFailed = (reason: string) => say(`cannot read the keys of --jwks: ${reason}`, { level: "warning" });
    const options = { ...jwt.options, ca, onRefused, onKeysFailed };
    verifiers.push(await parseTokenSource(`--jwks ${jwt.file}`, () => new JwtTokens(options)));
  }
  return verifiers.length === 0 ? undefined : firstOf(verifiers);
}
