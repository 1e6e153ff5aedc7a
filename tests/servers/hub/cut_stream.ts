/** A proxy that cuts a stream of Server-Sent Events before its first event, to test how a client resumes. */

/** The payload of the event that is published while the stream is cut. */
export const MISSED_PAYLOAD = "missed";

/**
 * Serves a hub's `/sub/color`, and an empty page at each other path. The first stream ends after its first chunk. Each
 * later one ends after one event, which is a newer one than {@linkcode MISSED_PAYLOAD} if the client has no position.
 */
export function serveCutStream(hubUrl: string): Deno.HttpServer<Deno.NetAddr> {
  const publish = async (body: string) => await (await fetch(`${hubUrl}/pub/color`, { method: "POST", body })).text();
  let streamCount = 0;
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async ({ url, headers }) => {
    if (!url.endsWith("/sub/color")) return new Response("", { headers: { "content-type": "text/html" } });
    const stream = await fetch(`${hubUrl}/sub/color?limit=1`, {
      headers: { "last-event-id": headers.get("last-event-id") ?? "" },
    });
    if (++streamCount > 1) {
      await publish("newer");
      return stream;
    }
    const reader = stream.body?.getReader();
    const start = await reader?.read();
    await reader?.cancel();
    await publish(MISSED_PAYLOAD);
    return new Response(start?.value, stream);
  });
}
