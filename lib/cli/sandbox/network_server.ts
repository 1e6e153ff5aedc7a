/**
 * Runs `ollie mqtt` and `ollie ntfy`: servers for the clients of other programs, each at one port. They accept the
 * tokens of `ollie hub --tokens`.
 *
 * @module
 */
import { withoutLogin } from "../../bus/address.ts";
import { hostAndPort, isLoopback } from "../../internal/network/address.ts";
import { UsageError } from "../errors.ts";
import { checkOperands, HELP_OPTION, parseArgs, printHelp } from "../options/args.ts";
import { BACKEND_OPTIONS } from "../options/backend.ts";
import { busAddress } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { RETAIN_OPTION } from "../options/limits.ts";
import { parseListen, parseOrigin } from "../options/network.ts";
import { parseBytes, parseCount } from "../options/quantity.ts";
import { LOG_OPTION, useLogFormat } from "../output/log.ts";
import type { NetworkSettings } from "./network_worker.ts";
import { checkFileNames, pathsOf, portToServe, readHubFiles, reloadFiles } from "./server_files.ts";
import { beginServer, readServedBus, runSandboxed } from "./supervisor.ts";

/** The options of such a server. */
export const NETWORK_OPTIONS = {
  listen: {
    short: "l",
    value: "[HOST:]PORT",
    help: "listen at this address; without HOST, only this machine can connect",
  },
  cert: { value: "FILE", help: "speak TLS, with this certificate chain (PEM); goes with --key" },
  key: { value: "FILE", help: "use this private key of the certificate (PEM)" },
  tokens: { value: "FILE", help: "accept only clients whose password is a token of FILE; ollie token writes it" },
  anonymous: { help: "accept clients without a password, too" },
  "allow-origin": {
    value: "ORIGIN",
    many: true,
    help: "accept pages of ORIGIN, such as https://example.com; repeat it for several",
  },
  "max-connections": { value: "N", help: "accept at most N connections (default: 10000)" },
  "max-message": { value: "BYTES", help: "refuse messages longer than BYTES (default: 1M)" },
  ...RETAIN_OPTION,
  ...LOG_OPTION,
  verbose: { short: "v", help: "report on standard error what the server refuses" },
  ...HELP_OPTION,
} as const;

/** A server, as its subcommand describes it. */
export interface NetworkServer {
  /** Its command line. */
  readonly command: Command;
  /** The module of its worker, which calls `serveNetwork`. */
  readonly module: URL;
  /** The port, unless `--listen` names another. */
  readonly port: number;
}

/**
 * Runs the subcommand of such a server.
 *
 * @param server its description
 * @param args the arguments after the subcommand
 * @returns the exit status
 * @throws {UsageError} If the command line is wrong.
 */
export async function runNetworkServer(server: NetworkServer, args: readonly string[]): Promise<number> {
  const { values, given, operands } = parseArgs(NETWORK_OPTIONS, args, BACKEND_OPTIONS);
  if (values.help) return await printHelp(server.command);
  useLogFormat(values.log);
  checkOperands(operands, 1);
  const bus = busAddress(operands[0], { otherwise: "mem:" });
  const { hostname = "127.0.0.1", port: asked } = parseListen("--listen", values.listen ?? String(server.port));
  checkFileNames(values);
  const port = values.cert === undefined ? asked : await portToServe(hostname, asked);
  if (!isLoopback(hostname) && values.tokens === undefined && !values.anonymous) {
    throw new UsageError(
      `other machines can reach ${hostname}: name the tokens of its clients with --tokens FILE, or accept all with --anonymous`,
    );
  }
  const maxConnections = parseCount(values["max-connections"] ?? "10000", "--max-connections");
  const maxMessageBytes = parseBytes(values["max-message"] ?? "1M", "--max-message");
  const allowedOrigins = values["allow-origin"].map(parseOrigin);
  const served = await readServedBus(bus, given, values.retain);
  const process = beginServer();
  const who = `ollie ${server.command.name}`;
  const changes = new MessageChannel();
  using _ = reloadFiles(who, values, changes.port1);
  return await runSandboxed<NetworkSettings>({
    ...process,
    who,
    log: values.log,
    module: server.module,
    served,
    access: { hosts: [hostAndPort(hostname, port)] },
    settings: {
      hostname,
      port,
      files: await readHubFiles(who, values),
      changes: changes.port2,
      anonymous: values.anonymous,
      allowedOrigins,
      maxConnections,
      maxMessageBytes,
      verbose: values.verbose,
    },
    kept: pathsOf(values).length === 0 ? [] : ["read"],
    listening: (addresses) => addresses,
    remark: () =>
      values.verbose ? `serving ${bus === "mem:" ? "mem:, which keeps nothing" : withoutLogin(bus)}` : undefined,
  }, [changes.port2]);
}
