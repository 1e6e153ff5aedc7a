/** A socket that a test controls: it holds its frames until the test lets it send. */
import { SocketAdapter } from "../../../lib/servers/hub/transports/socket.ts";

/** A socket in this process. */
export class ManualSocket {
  /** The frames that it has received. */
  readonly frames: string[] = [];
  /** Number of bytes that it holds. All texts are ASCII. */
  bufferedAmount = 0;
  /** The same socket, with the interface that a queue expects. */
  readonly adapter = new SocketAdapter(this);
  #handed = Promise.withResolvers<void>();

  send(text: string): void {
    this.frames.push(text);
    this.bufferedAmount += text.length;
    this.#handed.resolve();
    this.#handed = Promise.withResolvers();
  }

  close(): void {}

  /** Sends a number of the bytes that it holds. */
  release(bytes: number): void {
    this.bufferedAmount -= bytes;
  }

  /** Resolves when it has received a number of frames. */
  async handed(frames: number): Promise<void> {
    while (this.frames.length < frames) await this.#handed.promise;
  }
}
