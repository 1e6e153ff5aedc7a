/**
 * Accepts clients of a hub over Iroh.
 *
 * @module
 */
import { deriveSecret, SECRET_LENGTH } from "../../backends/iroh/address.ts";
import { bindEndpoint, formatIrohError, IrohStream } from "../../backends/iroh/endpoint.ts";
import { type Endpoint, type Incoming, loadIroh } from "../../backends/iroh/library.ts";
import { waitAtMost } from "../../platform/async/timers.ts";
import { BusError, wrapError } from "../../platform/errors/bus_error.ts";
import { readTrustedFile } from "../../platform/files/text_file.ts";
import { resolveTrustedSymlink } from "../../platform/files/trust.ts";
import { hasModeBit } from "../../platform/files/writer.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import { loadBuiltinModule } from "../../platform/runtime/node.ts";
import { acceptIntegers, checkOptions, type OptionRules, TEXT } from "../../platform/runtime/options.ts";
import { realTime } from "../../platform/time/clock.ts";
import type { ServedHub } from "../hub/serve.ts";

/** Options of {@linkcode serveIroh}. */
export interface ServeIrohOptions {
  /**
   * The IP address to listen at, an IPv6 one without brackets. 127.0.0.1 and ::1 are for clients on this machine.
   *
   * @default every address of this machine
   */
  readonly hostname?: string | undefined;
  /**
   * The UDP port. 0 stands for any free port.
   *
   * @default {0}
   */
  readonly port?: number | undefined;
  /**
   * The file with the secret key of the hub. It is made if it is missing. With the same key, the hub keeps its address,
   * unless the port, the relay or the hub's IP addresses change.
   *
   * @default a new key, in no file
   */
  readonly keyFile?: string | undefined;
  /**
   * URL of a relay for clients that cannot connect to the hub directly; or `default` for the public relays of Iroh.
   *
   * @default no relay
   */
  readonly relay?: string | undefined;
}

/** A hub that {@linkcode serveIroh} has made available over Iroh. */
export interface ServedIroh extends AsyncDisposable {
  /** The address for clients, `iroh://SECRET@ENDPOINT`. A client that has it may connect, so keep it secret. */
  readonly address: string;
  /** Closes the connections. The hub stays open. */
  close(): Promise<void>;
}

/** Maximum number of connections that have yet to send the secret. */
const MAX_UNAUTHENTICATED = 1000;

/** Maximum time for a client to send the secret, in milliseconds. */
const AUTH_TIMEOUT_MS = 10_000;

/** Maximum time for the relay to answer, in milliseconds. */
const RELAY_TIMEOUT_MS = 10_000;

const RULES: OptionRules<ServeIrohOptions> = { hostname: TEXT, port: acceptIntegers(0), keyFile: TEXT, relay: TEXT };

const utf8 = new TextEncoder();

/** Code with which the hub closes a connection that does not know the secret. */
const WRONG_SECRET_CODE = 401n;

/**
 * Makes a hub available over Iroh: QUIC between peers that need no public address. The clients speak the hub's own
 * protocol. They need a token if the hub has tokens.
 *
 * This function needs `--allow-ffi`, but no permission for the network: the native library of Iroh opens its own
 * sockets.
 *
 * @param hub the hub, as `serveHub` returns it
 * @throws {BusError} If there is no library for this machine, the port is in use, the key cannot be read, or the relay
 * does not answer.
 *
 * @example
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import { serveHub } from "@ollie/ollie/hub";
 * import { serveIroh } from "@ollie/ollie/iroh";
 * import assert from "node:assert/strict";
 *
 * await using bus = await openBus("mem:");
 * await using hub = await serveHub(bus, { port: 0 });
 * await using iroh = await serveIroh(hub, { hostname: "127.0.0.1" });
 *
 * await using remote = await openBus(iroh.address);
 * await using colors = remote.subscribe("color");
 * await colors.ready;
 * await bus.publish("color", "red");
 * assert.equal((await colors.next()).value?.text(), "red");
 * ```
 */
export async function serveIroh(hub: Pick<ServedHub, "accept">, options: ServeIrohOptions = {}): Promise<ServedIroh> {
  checkOptions("serve Iroh", options, RULES);
  const { hostname, port = 0, keyFile, relay } = options;
  const library = await loadIroh();
  const key = keyFile === undefined ? crypto.getRandomValues(new Uint8Array(32)) : await readKeyFile(keyFile);
  const secret = await deriveSecret(key);
  let endpoint: Endpoint;
  try {
    endpoint = await bindEndpoint(library, { hostname, port, key, relay });
  } catch (error) {
    throw wrapError(error, `cannot listen for Iroh at UDP port ${port}: ${formatIrohError(error)}`);
  }
  if (relay !== undefined) await connectRelay(endpoint, relay);
  const address = `iroh://${secret}@${library.EndpointTicket.fromAddr(endpoint.addr())}`;
  acceptAll(endpoint, secret, hub);
  const close = () => endpoint.close();
  return { address, close, [Symbol.asyncDispose]: close };
}

async function connectRelay(endpoint: Endpoint, relay: string): Promise<void> {
  await waitAtMost(RELAY_TIMEOUT_MS, endpoint.online());
  if (endpoint.addr().relayUrl() !== null) return;
  await endpoint.close();
  throw new BusError(
    "unavailable",
    `cannot use the relay ${relay}: it did not answer within ${RELAY_TIMEOUT_MS / 1000} seconds`,
  );
}

async function acceptAll(endpoint: Endpoint, secret: string, hub: Pick<ServedHub, "accept">): Promise<void> {
  let unauthenticated = 0;
  for (let incoming; (incoming = await endpoint.acceptNext()) !== null;) {
    if (unauthenticated >= MAX_UNAUTHENTICATED) {
      await incoming.refuse();
      continue;
    }
    unauthenticated++;
    authenticateClient(incoming, secret).then((stream) => stream && hub.accept(stream)).catch(() => {
      // The client has disconnected, or speaks another protocol.
    }).finally(() => unauthenticated--);
  }
}

/** Accepts a client. Returns its stream once it has sent the secret; `undefined` if it did not. */
async function authenticateClient(incoming: Incoming, secret: string): Promise<IrohStream | undefined> {
  const connection = await (await incoming.accept()).connect();
  const refuse = () =>
    connection.close(WRONG_SECRET_CODE, Array.from(utf8.encode("the secret in the address is wrong")));
  const authTimer = realTime.setTimeout(refuse, AUTH_TIMEOUT_MS);
  try {
    const stream = await connection.acceptBi();
    const clientSecret = await stream.recv.readExact(SECRET_LENGTH);
    const { timingSafeEqual } = loadBuiltinModule("node:crypto");
    if (timingSafeEqual(Uint8Array.from(clientSecret), utf8.encode(secret))) return new IrohStream(connection, stream);
  } catch {
    // The client has closed the stream, or was too late.
  } finally {
    realTime.clearTimeout(authTimer);
  }
  refuse();
  return undefined;
}

/** The permissions of users other than the owner. */
const GROUP_AND_OTHER_BITS = 0o077;

/** The key as it is in the file. */
const KEY_PATTERN = /^\s*[\da-f]{64}\s*$/;

/**
 * Reads a key file. If it is missing, creates it with a new key.
 *
 * @returns the key, 32 bytes
 * @throws {BusError} If the file cannot be read or made, other users may read it, or it has something else.
 */
async function readKeyFile(path: string): Promise<Uint8Array> {
  try {
    const key = crypto.getRandomValues(new Uint8Array(32));
    try {
      await Deno.writeTextFile(resolveTrustedSymlink(path), `${key.toHex()}\n`, { createNew: true, mode: 0o600 });
      return key;
    } catch (error) {
      if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
    }
    const text = await readTrustedFile(path);
    if (hasModeBit(await Deno.stat(path), GROUP_AND_OTHER_BITS)) {
      throw new Error(`other users may read it; make a new key, or chmod 600 ${path}`);
    }
    if (!KEY_PATTERN.test(text)) throw new Error("it does not have 64 hexadecimal digits; name a new file");
    return Uint8Array.fromHex(text.trim());
  } catch (error) {
    throw wrapError(error, `cannot use the key file ${path}: ${errorReason(error)}`);
  }
}
