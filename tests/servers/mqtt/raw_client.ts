/** MQTT clients that send the bytes of a test, so they can break the rules. */
import mqtt from "mqtt-packet";
import { within } from "../../support/deadline.ts";

/** The first packet of a client of version 3.1.1. */
export const CONNECT = mqtt.generate({ cmd: "connect", clientId: "raw", clean: true, protocolVersion: 4 });

/** Opens a connection to a server, and sends something on it. */
export async function open(url: string, ...packets: readonly Uint8Array[]): Promise<Deno.TcpConn> {
  const connection = await Deno.connect({ hostname: "127.0.0.1", port: Number(url.replace(/^.*:/, "")) });
  for (const packet of packets) {
    for (let done = 0; done < packet.length;) done += await connection.write(packet.subarray(done));
  }
  return connection;
}

/** Waits until the server closes a connection. Returns what it sent before. */
export async function ending(connection: Deno.Conn): Promise<number[]> {
  const received: number[] = [];
  const buffer = new Uint8Array(4096);
  for (;;) {
    const size = await within(connection.read(buffer).catch(() => null), "the end of a connection");
    if (size === null) return received;
    received.push(...buffer.subarray(0, size));
  }
}

/** Reads some bytes. */
export async function read(connection: Deno.Conn, count: number): Promise<number[]> {
  const bytes = new Uint8Array(count);
  for (let size = 0; size < count;) {
    size += await within(connection.read(bytes.subarray(size)), "an answer") ?? NaN;
  }
  return [...bytes];
}
