/**
 * Describing the program that listens at a port which is in use.
 *
 * @module
 */
import { NinepClient } from "../../backends/ninep/client.ts";
import { waitAtMost } from "../../platform/async/timers.ts";

/** How long to wait for an answer, in milliseconds. */
const PROBE_TIMEOUT_MS = 2000;

/** The answer of a hub to `GET /healthz`. */
const HEALTHY_BODY = "ok\n";

/** The command that names the program that listens at a port, by system. */
const PORT_LOOKUP_COMMANDS: Readonly<Record<string, (port: number) => string>> = {
  linux: (port) => `ss -ltnp 'sport = :${port}'`,
  darwin: (port) => `lsof -nP -iTCP:${port} -sTCP:LISTEN`,
  windows: (port) => `netstat -ano | findstr :${port}`,
};

/**
 * Describes the program that listens at a port, by how it answers there.
 *
 * @param hostname a name or an address, an IPv6 one without brackets
 * @param port the port that is in use
 * @param timeoutMs how long to wait for an answer, in milliseconds
 * @returns the end of a sentence, such as `perhaps by another ollie hub (ss -ltnp 'sport = :8080' names the program)`
 */
export async function describePortOwner(
  hostname: string,
  port: number,
  timeoutMs: number = PROBE_TIMEOUT_MS,
): Promise<string> {
  let owner = "by another program";
  const probes = Promise.all([
    probeHealth(hostname, port, timeoutMs).then(({ isHub }) => isHub && (owner = "perhaps by another ollie hub")),
    probeNinep(hostname, port, timeoutMs).then((speaksNinep) =>
      speaksNinep && (owner = "by a 9P server, perhaps another ollie serve9p")
    ),
  ]);
  await waitAtMost(timeoutMs, probes);
  const command = PORT_LOOKUP_COMMANDS[Deno.build.os]?.(port);
  return command === undefined ? owner : `${owner} (${command} names the program)`;
}

/** The result of {@linkcode probeHealth}. */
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
 * @param timeoutMs how long to wait for an answer, in milliseconds
 * @param ca the certificates to trust, PEM, for a hub that speaks TLS
 */
export async function probeHealth(hostname: string, port: number, timeoutMs: number, ca?: string): Promise<Health> {
  const { get } = ca === undefined ? await import("node:http") : await import("node:https");
  // The certificate is for the name that clients use, which need not be the address to listen at.
  const tlsOptions = { ca, checkServerIdentity: () => undefined };
  const options = { hostname, port, path: "/healthz", headers: { host: "localhost" }, agent: false, ...tlsOptions };
  return await new Promise((resolve) => {
    const request = get({ ...options, signal: AbortSignal.timeout(timeoutMs) }, (response) => {
      // Another server's answer may be endless, so this reads one chunk.
      response.once("data", (chunk) => {
        resolve({ isHub: response.statusCode === 200 && String(chunk) === HEALTHY_BODY });
        request.destroy();
      }).on("error", () => {});
    });
    request.on("error", (error) => resolve({ isHub: false, error })).on("close", () => resolve({ isHub: false }));
  });
}

async function probeNinep(hostname: string, port: number, timeoutMs: number): Promise<boolean> {
  try {
    const client = await NinepClient.connect({ transport: "tcp", hostname, port }, AbortSignal.timeout(timeoutMs));
    await client[Symbol.asyncDispose]();
    return true;
  } catch {
    return false;
  }
}
