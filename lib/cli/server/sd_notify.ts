/**
 * Notifies the service manager that a server is ready, as `sd_notify(3)` describes. The manager names a socket in
 * `$NOTIFY_SOCKET`. Services that depend on this one start once `READY=1` has arrived there.
 *
 * @module
 */
import { waitAtMost } from "../../platform/async/timers.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import { logLine } from "../output/failure.ts";

/** How long to wait for room in the queue of the manager, in milliseconds. */
const SEND_TIMEOUT_MS = 5000;

/**
 * Notifies the service manager, if there is one, that a server listens. A failure is logged, and the server continues.
 *
 * @param commandName the program and subcommand, such as `ollie hub`
 * @param managerSocket the value of `$NOTIFY_SOCKET`: a path, or `@` and an abstract name
 */
export async function notifyReady(
  commandName: string,
  addresses: readonly string[],
  managerSocket: string | undefined,
): Promise<void> {
  if (managerSocket === undefined) return;
  try {
    await notify(managerSocket, `READY=1\nSTATUS=Listening on ${addresses.join(" and ")}\n`);
  } catch (error) {
    logLine(commandName, `cannot notify the service manager at ${managerSocket}: ${errorReason(error)}`, {
      level: "warning",
    });
  }
}

async function notify(managerSocket: string, message: string): Promise<void> {
  const socket = createTemporarySocket();
  try {
    const path = managerSocket.replace(/^@/, "\0");
    let sent = false;
    const sending = socket.send(new TextEncoder().encode(message), { transport: "unixpacket", path });
    // If the queue of the manager is full, this waits.
    await waitAtMost(SEND_TIMEOUT_MS, sending.then(() => sent = true));
    if (!sent) throw new Error(`it has read no message for ${SEND_TIMEOUT_MS / 1000} seconds`);
  } finally {
    socket.close();
  }
}

/**
 * Makes a socket to send from. WORKAROUND(Deno 2.9.6): Deno sends only from a socket with a path. The manager never
 * answers, so the path is removed at once.
 */
function createTemporarySocket(): Deno.DatagramConn {
  let directory;
  try {
    directory = Deno.makeTempDirSync({ prefix: "ollie-" });
    return Deno.listenDatagram({ transport: "unixpacket", path: `${directory}/s` });
  } catch (error) {
    throw new Error(`cannot create a socket in a temporary directory: ${errorReason(error)}`, { cause: error });
  } finally {
    if (directory !== undefined) Deno.removeSync(directory, { recursive: true });
  }
}
