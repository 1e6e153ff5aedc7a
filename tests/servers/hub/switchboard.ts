/** An address that forwards connections to one server, and later to another, as a load balancer does. */

/** Forwards connections. */
export class Switchboard implements AsyncDisposable {
  /** The port of the server for new connections. */
  target: number;
  readonly #listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  readonly #connections = new Set<Deno.Conn>();
  readonly #isPassed: (sent: string) => boolean;
  readonly #serving: Promise<void>;
  /** Exists while the network is cut. */
  #cut: PromiseWithResolvers<void> | undefined;

  /**
   * @param target the port of the first server
   * @param isPassed whether to pass on a message of a client
   */
  constructor(target: number, isPassed: (sent: string) => boolean = () => true) {
    this.target = target;
    this.#isPassed = isPassed;
    this.#serving = this.#serve();
  }

  /** Its own port. */
  get port(): number {
    return this.#listener.addr.port;
  }

  async #serve(): Promise<void> {
    const passing: Promise<void>[] = [];
    for await (const connection of this.#listener) passing.push(this.#pass(connection));
    await Promise.all(passing);
  }

  async #pass(connection: Deno.Conn): Promise<void> {
    this.#connections.add(connection);
    try {
      const onward = await Deno.connect({ hostname: "127.0.0.1", port: this.target });
      this.#connections.add(onward);
      await Promise.all([
        connection.readable.pipeThrough(this.#filter(this.#isPassed)).pipeTo(onward.writable),
        onward.readable.pipeThrough(this.#filter(() => true)).pipeTo(connection.writable),
      ]);
    } catch {
      // One side has closed, so both close.
    } finally {
      this.#end(connection);
    }
  }

  #filter(isPassed: (sent: string) => boolean): TransformStream<Uint8Array<ArrayBuffer>, Uint8Array<ArrayBuffer>> {
    return new TransformStream({
      transform: async (chunk, controller) => {
        await this.#cut?.promise;
        if (isPassed(new TextDecoder().decode(chunk))) controller.enqueue(chunk);
      },
      flush: () => this.#cut?.promise,
    });
  }

  #end(connection: Deno.Conn): void {
    this.#connections.delete(connection);
    try {
      connection.close();
    } catch {
      // The connection is closed already.
    }
  }

  /** Passes nothing on until {@linkcode disconnect}, not even that one side has closed. */
  cut(): void {
    this.#cut = Promise.withResolvers();
  }

  /** Closes all connections. New ones are forwarded. */
  disconnect(): void {
    for (const connection of this.#connections) this.#end(connection);
    this.#cut?.resolve();
    this.#cut = undefined;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#listener.close();
    this.disconnect();
    await this.#serving;
  }
}
