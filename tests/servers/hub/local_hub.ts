/** A hub in the process of the test. It saves the 0.4 s of CPU time that `ollie hub` takes to start. */
import { openRawBus } from "../../../lib/backends/open_raw.ts";
import { serveHub, type ServeHubOptions } from "../../../lib/servers/hub/mod.ts";
import { ObservedHub } from "./observed_hub.ts";
import { transportOption } from "./transport.ts";

/** A hub and its bus. Both close at the end of the block. */
export class LocalHub extends ObservedHub implements AsyncDisposable {
  readonly #resources: AsyncDisposableStack;

  private constructor(url: string, resources: AsyncDisposableStack) {
    super(url);
    this.#resources = resources;
  }

  /** Opens the bus at an address, and serves it on a free port. */
  static async start(address = "mem:", options: ServeHubOptions = {}): Promise<LocalHub> {
    await using stack = new AsyncDisposableStack();
    const bus = stack.use(await openRawBus(address));
    const { url } = stack.use(await serveHub(bus, { port: 0, ...transportOption(), ...options }));
    return new LocalHub(url, stack.move());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }
}
