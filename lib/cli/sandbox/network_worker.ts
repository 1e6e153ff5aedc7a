/**
 * The worker of a server that `network_server.ts` starts. It may reach the bus and nothing else.
 *
 * @module
 */
import type { Bus } from "../../bus/bus.ts";
import type { Tokens } from "../../auth/tokens.ts";
import { hostAndPort } from "../../internal/network/address.ts";
import type { Certificate } from "../../internal/network/listener.ts";
import { listenOrNameOwner, serveSandboxed } from "./worker.ts";
import { logLine } from "../output/failure.ts";
import { followChanges, type FollowedFiles, readTokenFile, type ReloadableServer } from "./file_changes.ts";
import type { HubFiles } from "./server_files.ts";

/** The settings of the server from the command line, except its bus. */
export interface NetworkSettings extends FollowedFiles {
  /** Where to listen: a name or an address, an IPv6 one without brackets. */
  readonly hostname: string;
  /** The port there. */
  readonly port: number;
  /** Whether clients without a password may connect. */
  readonly anonymous: boolean;
  /** The origins of pages that may connect. */
  readonly allowedOrigins: readonly string[];
  /** Maximum number of connections. */
  readonly maxConnections: number;
  /** Maximum bytes of a message. */
  readonly maxMessageBytes: number;
  /** Whether to log what the server refuses. */
  readonly verbose: boolean;
}

/** The settings in the form that `serveMqtt` and `serveNtfy` take. */
export interface NetworkOptions extends Omit<NetworkSettings, "files" | "changes" | "verbose"> {
  /** The certificate, to speak TLS. */
  readonly tls: Certificate | undefined;
  /** The tokens of the clients. */
  readonly tokens: Tokens | undefined;
  /** Receives messages for the operator. */
  readonly log: (message: string) => void;
  /** Receives what the server refuses. */
  readonly onReport: (message: string) => void;
}

/** A server that listens. */
interface Served extends ReloadableServer, AsyncDisposable {
  readonly url: string;
}

/**
 * Serves in a worker that `runNetworkServer` has started.
 *
 * @param who the program and subcommand, for standard error
 * @param serve starts the server
 */
export function serveNetwork(
  who: string,
  serve: (bus: Bus, options: NetworkOptions) => Served | Promise<Served>,
): void {
  const log = (message: string) => logLine(who, message);
  serveSandboxed<NetworkSettings>(who, async ({ files, changes, verbose, ...settings }, supervisor) => {
    const readTokens = (files: HubFiles) => readTokenFile(who, files);
    const tokens = await readTokens(files);
    const bus = await supervisor.openBus();
    const { hostname, port } = settings;
    const serving = listenOrNameOwner(
      hostAndPort(hostname, port),
      { hostname, port },
      () =>
        serve(bus, {
          ...settings,
          tls: files.tls,
          tokens,
          log: (message) => logLine(who, message, { level: "warning" }),
          onReport: verbose ? log : () => {},
        }),
    );
    // Do not wait for the bus once the server is stopped, since the bus may be away for long.
    await using served = await Promise.race([serving, supervisor.stopped.then(() => undefined)]);
    if (served === undefined) return;
    followChanges(who, served, { files, changes }, readTokens);
    supervisor.listening([served.url]);
    await supervisor.stopped;
  });
}
