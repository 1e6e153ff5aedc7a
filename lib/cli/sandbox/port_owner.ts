/**
 * Describing the program that listens at a port which is in use.
 *
 * @module
 */
import { waitAtMost } from "../../internal/async/timers.ts";
import { request } from "../../http/client_request.ts";
import { NinepClient } from "../../ninep/client/client.ts";
import { closeStream, type DuplexStream, Input } from "../../internal/network/input.ts";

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
    isHub(hostname, port, waitMs).then((is) => is && (holder = "perhaps by another ollie hub")),
    isNinep(hostname, port, waitMs).then((is) => is && (holder = "by a 9P server, perhaps another ollie serve9p")),
  ]);
  await waitAtMost(waitMs, asked);
  const command = COMMANDS[Deno.build.os]?.(port);
  return command === undefined ? holder : `${holder} (${command} names the program)`;
}

/**
 * Reports whether a hub answers at an address. `fetch` would ask a proxy that the environment names.
 *
 * @param hostname a name or an address, an IPv6 one without brackets
 * @param port the port
 * @param waitMs how long to wait for an answer, in milliseconds
 * @param certificate of a hub that speaks TLS, PEM
 */
export async function isHub(hostname: string, port: number, waitMs: number, certificate?: string): Promise<boolean> {
  let stream: DuplexStream | undefined;
  let isHealthy = false;
  const ask = async () => {
    // The certificate is for the name that clients use, which need not be the address to listen at. So turn off the
    // check of the name.
    const trust = { caCerts: [certificate ?? ""], unsafelyDisableHostnameVerification: true };
    stream = certificate === undefined
      ? await Deno.connect({ hostname, port })
      : await Deno.connectTls({ hostname, port, ...trust });
    const input = new Input(stream);
    const { status, length } = await request(stream, input, { method: "GET", path: "/healthz" });
    // Another server's answer may be endless.
    if (status !== 200 || length !== HEALTHY.length) return;
    while (input.size < length && await input.fill());
    isHealthy = new TextDecoder().decode(input.bytes.subarray(0, length)) === HEALTHY;
  };
  await waitAtMost(waitMs, ask().catch(() => {}));
  closeStream(stream);
  return isHealthy;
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
