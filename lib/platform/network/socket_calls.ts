/**
 * The system calls that Deno lacks for TLS sockets. WORKAROUND(Deno 2.9.6): Deno does not report their file
 * descriptors, so this module finds them by their addresses.
 *
 * @see https://man7.org/linux/man-pages/man2/shutdown.2.html
 * @module
 */
import { type Libc, openLibc, readWithLibc, toCString } from "../runtime/libc.ts";

/** The two addresses that identify a TCP connection. */
export type Endpoints = Pick<Deno.TcpConn, "localAddr" | "remoteAddr">;

type SocketCall = { readonly shutDown: readonly Endpoints[] } | { readonly noDelay: Deno.NetAddr };

const AF_INET = 2;
const AF_INET6 = 10;
const SHUT_RDWR = 2;
const IPPROTO_TCP = 6;
const TCP_NODELAY = 1;

/** Bytes of a `sockaddr_in6`. A `sockaddr_in` is shorter. */
const ADDRESS_BYTES = 28;

/** Maximum number of open files of a process by the default of Linux. Containers may allow a thousand times as many. */
const NR_OPEN = 1024 * 1024;

let delegatePort: MessagePort | undefined;

/**
 * Shuts down both directions of some connections. Their reads and writes then end, and Deno closes them. The search
 * takes one system call for each open file of the process. It needs Linux, and the permission to load a library.
 *
 * @param connections connections of this process; closed ones are ignored
 */
export function shutDown(connections: readonly Endpoints[]): void {
  requestCall({ shutDown: connections });
}

/**
 * Turns off Nagle's algorithm for a listener, whose connections inherit that. Otherwise a message that follows another
 * one waits 40 ms for the client's delayed ACK. It has the same needs as {@linkcode shutDown}.
 */
export function setListenerNoDelay(address: Deno.NetAddr): void {
  requestCall({ noDelay: address });
}

function requestCall(call: SocketCall): void {
  if (delegatePort !== undefined) return delegatePort.postMessage(call);
  const library = openLibc();
  if (library === undefined) return;
  runCall(library.symbols, call);
  library.close();
}

/**
 * Offers these calls to a sandboxed worker. With the C library itself, an attacker who controls the worker
 * could do anything. Call this before the process drops the permission to load a library.
 *
 * @returns the port for {@linkcode delegateSocketCalls}
 */
export function serveSocketCalls(): MessagePort {
  const libc = openLibc()?.symbols;
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = ({ data }: MessageEvent<SocketCall>) => libc && runCall(libc, data);
  return port2;
}

/** Makes this worker ask its process for these calls, over the port of {@linkcode serveSocketCalls}. */
export function delegateSocketCalls(port: MessagePort): void {
  delegatePort = port;
}

function runCall(libc: Libc, call: SocketCall): void {
  if ("shutDown" in call) shutDownSockets(libc, call.shutDown);
  else setNoDelay(libc, call.noDelay);
}

function setNoDelay(libc: Libc, address: Deno.NetAddr): void {
  const local = new Uint8Array(ADDRESS_BYTES);
  const [length, isOn] = [new Uint32Array(1), Int32Array.of(1)];
  for (let descriptor = 0, end = readDescriptorLimit(libc); descriptor < end; descriptor++) {
    if (libc.getsockname(descriptor, local, length.fill(ADDRESS_BYTES)) !== 0) continue;
    if (matchesAddress(libc, local, address)) {
      libc.setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, isOn, isOn.byteLength);
    }
  }
}

function shutDownSockets(libc: Libc, connections: readonly Endpoints[]): void {
  const byPort = Map.groupBy(connections, ({ remoteAddr }) => remoteAddr.port);
  const [remote, local] = [new Uint8Array(ADDRESS_BYTES), new Uint8Array(ADDRESS_BYTES)];
  const length = new Uint32Array(1);
  for (let descriptor = 0, end = readDescriptorLimit(libc); descriptor < end; descriptor++) {
    if (libc.getpeername(descriptor, remote, length.fill(ADDRESS_BYTES)) !== 0) continue;
    const candidates = byPort.get(readPort(remote));
    if (candidates === undefined || libc.getsockname(descriptor, local, length.fill(ADDRESS_BYTES)) !== 0) continue;
    const isFound = candidates.some(({ remoteAddr, localAddr }) => {
      return matchesAddress(libc, remote, remoteAddr) && matchesAddress(libc, local, localAddr);
    });
    if (isFound) libc.shutdown(descriptor, SHUT_RDWR);
  }
}

function readPort(sockaddr: Uint8Array): number {
  return sockaddr[2] << 8 | sockaddr[3];
}

function matchesAddress(libc: Libc, sockaddr: Uint8Array, { hostname, port }: Deno.NetAddr): boolean {
  const [family, offset, length] = hostname.includes(":") ? [AF_INET6, 8, 16] : [AF_INET, 4, 4];
  const host = new Uint8Array(length);
  return sockaddr[0] === family && readPort(sockaddr) === port &&
    libc.inet_pton(family, toCString(hostname.replace(/%.*/, "")), host) === 1 &&
    host.every((byte, index) => byte === sockaddr[offset + index]);
}

/** Returns a number above all open file descriptors. */
function readDescriptorLimit(libc: Libc): number {
  const [, size] = /^FDSize:\s*(\d+)$/m.exec(readWithLibc(libc, "/proc/self/status")) ?? [];
  return size === undefined ? Math.min(libc.getdtablesize(), NR_OPEN) : Number(size);
}
