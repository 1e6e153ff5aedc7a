/**
 * Describes the 9P backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import { joinHostPort } from "../../platform/network/address.ts";

/** The files of a 9P server as a bus. */
export const ninep: Backend = {
  name: "9p",
  summary: "a 9P server, such as ollie serve9p",
  addresses: ["unix:PATH", "tcp:HOST:PORT"],
  // Plan 9 writes ! for :. Such an address must not be taken for the name of a directory.
  pattern: /^(unix|tcp)[:!]/,
  description: `The server listens at the Unix socket PATH, or at a TCP port. The default HOST is this machine. There is
no authentication: every client that can connect can read and publish.`,
  runsOn: "Deno",
  isShared: true,
  isClient: true,
  options: {},
  examples: [
    ["ollie serve9p --listen unix:/run/ollie /tmp/a", "serve the directory /tmp/a"],
    ["ollie sub -m unix:/run/ollie", "print new events from there"],
  ],
  async access(address) {
    const { parseNinepAddress } = await import("../../protocols/ninep/address.ts");
    const server = parseNinepAddress(address);
    return server.transport === "unix"
      ? { sockets: [server.path] }
      : { hosts: [joinHostPort(server.hostname, server.port)] };
  },
  open: async (address) => new (await import("./ninep_bus.ts")).NinepBus(address),
};
