/** A directory and a hub on it, in the process of the test. */
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { type ServedHub, serveHub, type ServeHubOptions } from "../../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { transportOption } from "./transport.ts";

/** A bus, its directory and its hub. All close at the end of the block. */
export class ServedDirectory implements AsyncDisposable {
  readonly #directory: Disposable;
  readonly #hub: ServedHub;
  /** The path of the directory. */
  readonly path: string;
  /** The bus that the hub serves. */
  readonly bus: DirectoryBus;

  private constructor(directory: Disposable & { readonly path: string }, bus: DirectoryBus, hub: ServedHub) {
    this.#directory = directory;
    this.#hub = hub;
    this.path = directory.path;
    this.bus = bus;
  }

  /** Starts a hub on an empty directory. */
  static async start(options: ServeHubOptions = {}): Promise<ServedDirectory> {
    const directory = temporaryDirectory();
    const bus = new DirectoryBus(directory.path);
    return new ServedDirectory(directory, bus, await serveHub(bus, { port: 0, ...transportOption(), ...options }));
  }

  /** The address of the hub, such as `http://127.0.0.1:8080`. */
  get url(): string {
    return this.#hub.url;
  }

  /** Stops the hub, as its operator does. */
  async stop(): Promise<void> {
    await this.#hub.close();
  }

  /** Returns the number of open streams and waiting requests. */
  async streams(): Promise<number> {
    const metrics = await (await fetch(`${this.url}/metrics`)).text();
    return Number(/^ollie_streams (\d+)$/m.exec(metrics)?.[1]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    await this.bus.close();
    this.#directory[Symbol.dispose]();
  }
}
