/**
 * Listens for a 9P server, at a socket in the file system or a TCP port.
 *
 * @module
 */
import { wrapError } from "../../../platform/errors/bus_error.ts";
import { acceptConnection } from "../../../platform/network/accept.ts";
import { errorReason, tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { formatNinepAddress, type NinepAddress } from "../../../protocols/ninep/address.ts";
import { explainListenError } from "../../shared/listening.ts";
import { SocketFile } from "./socket_file.ts";

/** A listener of either kind. Disposing of it stops accepting connections. */
export interface NinepListener extends Disposable {
  /** The address of the listener. A port 0 is replaced by the port in use. */
  readonly address: NinepAddress;
  /** Waits for the next connection; `undefined` once the listener has closed. */
  accept(): Promise<Deno.Conn | undefined>;
}

/**
 * Listens at an address. A socket in the file system appears with its mode set, and disposing of the listener removes
 * it.
 *
 * @param mode permissions of a socket in the file system, as `chmod` takes them
 * @throws {BusError} If another server listens there, or this process may not.
 */
export async function listenAt(address: NinepAddress, mode: number): Promise<NinepListener> {
  if (address.transport === "tcp") return listen(address);
  const socketFile = await SocketFile.prepare(address.path, mode);
  const resources = new DisposableStack();
  try {
    resources.use(socketFile);
    const listener = resources.use(listen({ transport: "unix", path: socketFile.path }));
    socketFile.linkIntoPlace();
    return { address, accept: listener.accept, [Symbol.dispose]: () => resources.dispose() };
  } catch (error) {
    resources.dispose();
    throw error;
  }
}

/**
 * Listens at an address. The caller has prepared the path of a socket in the file system.
 *
 * @throws {BusError} If this process cannot listen there.
 */
export function listen(address: NinepAddress): NinepListener {
  try {
    return address.transport === "unix" ? listenAtPath(address.path) : listenAtPort(address);
  } catch (error) {
    const reason = address.transport === "tcp" ? explainListenError(error, address.port) : errorReason(error);
    throw wrapError(error, `cannot listen at ${formatNinepAddress(address)}: ${reason}`);
  }
}

function listenAtPort({ hostname, port }: NinepAddress & { transport: "tcp" }): NinepListener {
  const listener = Deno.listen({ hostname, port });
  return {
    address: { transport: "tcp", hostname, port: listener.addr.port },
    accept: async () => {
      const connection = await acceptConnection(listener);
      // On macOS, these fail if the client has reset the connection. The first read then ends it.
      tryOrUndefined(() => connection?.setNoDelay());
      // The host of an idle client may have vanished. The system then closes the connection after some hours.
      tryOrUndefined(() => connection?.setKeepAlive());
      return connection;
    },
    [Symbol.dispose]: () => listener.close(),
  };
}

function listenAtPath(path: string): NinepListener {
  const listener = Deno.listen({ transport: "unix", path });
  return {
    address: { transport: "unix", path },
    accept: () => acceptConnection(listener),
    [Symbol.dispose]: () => listener.close(),
  };
}
