/**
 * Notifies the service manager that a server is ready, as `sd_notify(3)` describes. The manager names a socket in
 * `$NOTIFY_SOCKET`. Services that depend on this one start once `READY=1` has arrived there.
 *
 * @module
 */
import { waitAtMost } from "../../async/timers.ts";
import { reasonOf } from "../../runtime/errors.ts";
import { optionalVariable } from "../options/environment.ts";
import { logLine } from "../output/failure.ts";

/** How long to wait for room in the queue of the manager, in milliseconds. */
const WAIT_MS = 5000;

/**
 * Returns where the service manager listens. Call it before the process drops its `env` permission.
 *
 * @returns a path, or `@` and an abstract name; `undefined` if no manager waits, or if the environment may not be read
 */
export function notifySocket(): string | undefined {
  return optionalVariable("NOTIFY_SOCKET");
}

/**
 * Notifies the manager, if there is one, that a server listens. A failure is logged, and the server continues.
 *
 * @param who the program and subcommand, such as `ollie hub`
 * @param addresses where it listens
 * @param manager where the service manager listens, as {@linkcode notifySocket} has it
 */
export async function notifyReady(
  who: string,
  addresses: readonly string[],
  manager: string | undefined,
): Promise<void> {
  if (manager === undefined) return;
  try {
    await notify(manager, `READY=1\nSTATUS=Listening on ${addresses.join(" and ")}\n`);
  } catch (error) {
    logLine(who, `cannot notify the service manager at ${manager}: ${reasonOf(error)}`, { level: "warning" });
  }
}

async function notify(manager: string, message: string): Promise<void> {
  const socket = temporarySocket();
  try {
    const path = manager.replace(/^@/, "\0");
    let sent = false;
    const sending = socket.send(new TextEncoder().encode(message), { transport: "unixpacket", path });
    // If the queue of the manager is full, this waits.
    await waitAtMost(WAIT_MS, sending.then(() => sent = true));
    if (!sent) throw new Error(`it has read no message for ${WAIT_MS / 1000} seconds`);
  } finally {
    socket.close();
  }
}

/**
 * Makes a socket to send from. Deno sends only from a socket with a path. The manager never answers, so the path is
 * removed at once.
 */
function temporarySocket(): Deno.DatagramConn {
  let directory;
  try {
    directory = Deno.makeTempDirSync({ prefix: "ollie-" });
    return Deno.listenDatagram({ transport: "unixpacket", path: `${directory}/s` });
  } catch (error) {
    throw new Error(`cannot create a socket in a temporary directory: ${reasonOf(error)}`, { cause: error });
  } finally {
    if (directory !== undefined) Deno.removeSync(directory, { recursive: true });
  }
}
