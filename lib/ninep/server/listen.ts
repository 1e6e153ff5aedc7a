/**
 * Listens for a 9P server, at a socket in the file system or a TCP port.
 *
 * @module
 */
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import { acceptFrom } from "../../network/accept.ts";
import { reasonOf } from "../../runtime/errors.ts";
import { formatNinepAddress, type NinepAddress } from "../protocol/address.ts";
import { SocketFile } from "./socket_file.ts";

/** A listener of either kind. Disposing of it stops accepting connections. */
export interface Listening extends Disposable {
  /** Where it listens. A port 0 is replaced by the port in use. */
  readonly address: NinepAddress;
  /** Waits for the next connection; `undefined` once the listener has closed. */
  accept(): Promise<Deno.Conn | undefined>;
}

/**
 * Listens at an address. A socket in the file system appears with its mode set, and disposing of the listener removes
 * it.
 *
 * @param address where to listen
 * @param mode permissions of a socket in the file system, as `chmod` takes them
 * @throws {BusError} If another server listens there, or this process may not.
 */
export async function listenAt(address: NinepAddress, mode: number): Promise<Listening> {
  if (address.transport === "tcp") return listen(address);
  const place = await SocketFile.prepare(address.path, mode);
  const all = new DisposableStack();
  try {
    all.use(place);
    const listening = all.use(listen({ transport: "unix", path: place.path }));
    place.put();
    return { address, accept: listening.accept, [Symbol.dispose]: () => all.dispose() };
  } catch (error) {
    all.dispose();
    throw error;
  }
}

/**
 * Listens at an address. The caller has prepared the path of a socket in the file system.
 *
 * @param address where to listen
 * @throws {BusError} If this process cannot listen there.
 */
export function listen(address: NinepAddress): Listening {
  try {
    return address.transport === "unix" ? listenAtPath(address.path) : listenAtPort(address);
  } catch (error) {
    throw new BusError(toErrorCode(error), `cannot listen at ${formatNinepAddress(address)}: ${reasonOf(error)}`, {
      cause: error,
    });
  }
}

function listenAtPort({ hostname, port }: NinepAddress & { transport: "tcp" }): Listening {
  const listener = Deno.listen({ hostname, port });
  return {
    address: { transport: "tcp", hostname, port: listener.addr.port },
    accept: async () => {
      const connection = await acceptFrom(listener);
      connection?.setNoDelay();
      // The host of an idle client may have vanished. The system then closes the connection after some hours.
      connection?.setKeepAlive();
      return connection;
    },
    [Symbol.dispose]: () => listener.close(),
  };
}

function listenAtPath(path: string): Listening {
  const listener = Deno.listen({ transport: "unix", path });
  return {
    address: { transport: "unix", path },
    accept: () => acceptFrom(listener),
    [Symbol.dispose]: () => listener.close(),
  };
}
