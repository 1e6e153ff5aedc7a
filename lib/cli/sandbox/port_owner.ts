/**
 * Describing the program that listens at a port which is in use.
 *
 * @module
 */
import { waitAtMost } from "../../async/timers.ts";
import { NinepClient } from "../../backends/ninep/client.ts";

/** How long to wait for an answer, in milliseconds. */
const WAIT_MS = 2000;

/** The answer of a hub to `GET /healthz`. */
const HEALTHY = "ok\n";

/** The command that names the program that listens at a port, by system. */
const COMMANDS: Readonly<Record<string, (port: number) => string>> = {
  linux: (port) => `ss -ltnp 'sport = :${port}'`,
  darwin: (port) => `lsof -nP -iTCP:${port} -sTCP:LISTEN`,
  windows: (port) => `netstat -ano | findstr :${port}`,
};

/**
 * Describes the program that listens at a port, by how it answers there.
 *
 * @param hostname a name or an address, an IPv6 one without brackets
 * @param port the port that is in use
 * @param waitMs how long to wait for an answer, in milliseconds
 * @returns the end of a sentence, such as `perhaps by another ollie hub (ss -ltnp 'sport = :8080' names the program)`
 */
export async function describePortOwner(hostname: string, port: number, waitMs: number = WAIT_MS): Promise<string> {
  let holder = "by another program";
  const asked = Promise.all([
    askHealth(hostname, port, waitMs).then(({ isHub }) => isHub && (holder = "perhaps by another ollie hub")),
    isNinep(hostname, port, waitMs).then((is) => is && (holder = "by a 9P server, perhaps another ollie serve9p")),
  ]);
  await waitAtMost(waitMs, asked);
  const command = COMMANDS[Deno.build.os]?.(port);
  return command === undefined ? holder : `${holder} (${command} names the program)`;
}

/** The result of {@linkcode askHealth}. */
export interface Health {
  /** Whether a hub has answered. */
  readonly isHub: boolean;
  /** The error, if there was no response. */
  readonly error?: Error;
}

/**
 * Asks whether a hub answers at an address of this machine. `fetch` would ask a proxy that the environment names.
 *
 * @param hostname a name or an address, an IPv6 one without brackets
 * @param port the port
 * @param waitMs how long to wait for an answer, in milliseconds
 * @param ca the certificates to trust, PEM, for a hub that speaks TLS
 */
export async function askHealth(hostname: string, port: number, waitMs: number, ca?: string): Promise<Health> {
  const { get } = ca === undefined ? await import("node:http") : await import("node:https");
  // The certificate is for the name that clients use, which need not be the address to listen at.
  const trust = { ca, checkServerIdentity: () => undefined };
  const options = { hostname, port, path: "/healthz", headers: { host: "localhost" }, agent: false, ...trust };
  return await new Promise((resolve) => {
    const request = get({ ...options, signal: AbortSignal.timeout(waitMs) }, (response) => {
      // Another server's answer may be endless, so this reads one chunk.
      response.once("data", (chunk) => {
        resolve({ isHub: response.statusCode === 200 && String(chunk) === HEALTHY });
        request.destroy();
      }).on("error", () => {});
    });
    request.on("error", (error) => resolve({ isHub: false, error })).on("close", () => resolve({ isHub: false }));
  });
}

async function isNinep(hostname: string, port: number, waitMs: number): Promise<boolean> {
  try {
    const client = await NinepClient.connect({ transport: "tcp", hostname, port }, AbortSignal.timeout(waitMs));
    await client[Symbol.asyncDispose]();
    return true;
  } catch {
    return false;
  }
}
