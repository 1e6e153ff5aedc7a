/** A TCP proxy with a low bandwidth and deep buffers. */
import { sleep } from "../../lib/platform/async/timers.ts";

const PACKET_BYTES = 4000;

function throttle(bytesPerMs: number): TransformStream<Uint8Array<ArrayBuffer>, Uint8Array<ArrayBuffer>> {
  return new TransformStream({
    async transform(chunk, controller) {
      for (let offset = 0; offset < chunk.length; offset += PACKET_BYTES) {
        const packet = chunk.subarray(offset, offset + PACKET_BYTES);
        await sleep(packet.length / bytesPerMs);
        controller.enqueue(packet);
      }
    },
  });
}

/** Forwards each connection slowly. Rejects once one of them has closed. */
export function forwardSlowly(listener: Deno.TcpListener, port: number, bytesPerMs: number): Promise<never> {
  const { promise, reject } = Promise.withResolvers<never>();
  Array.fromAsync(listener, async (client) => {
    const server = await Deno.connect({ hostname: "127.0.0.1", port });
    for (const [from, to] of [[client, server], [server, client]]) {
      from.readable.pipeThrough(throttle(bytesPerMs)).pipeTo(to.writable)
        .then(() => reject(new Error("a connection was closed")), reject);
    }
  }).catch(reject);
  return promise;
}
