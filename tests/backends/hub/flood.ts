/** Floods a subscriber from a scripted hub. */
import { createEvent, type Peer } from "../../servers/hub/scripted_hub.ts";

/** Sends events until the client closes the connection. Returns their number. */
export async function flood(peer: Peer, from: number, to: number): Promise<number> {
  let closed = false;
  peer.closed.then(() => closed = true);
  let sent = from;
  while (!closed && sent < to) {
    const envelopes = [];
    for (let i = 0; i < 64 && sent < to; i++) {
      sent++;
      envelopes.push({ ...createEvent("n", sent), payload: `${sent} ${"x".repeat(1000)}` });
    }
    peer.send(...envelopes);
    // The client reads the sent events in its own time.
    await new Promise((resolve) => setTimeout(resolve));
  }
  return sent;
}
