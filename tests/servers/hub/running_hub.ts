/** `ollie hub` as a process that can be killed and restarted at the same address. */
import { type Running, startListening } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { transportArguments } from "./transport.ts";

/** A running hub. */
export interface RunningHub extends AsyncDisposable {
  /** Its process. */
  readonly running: Running;
  /** Its port. */
  readonly port: number;
  /** Its address for WebSockets. */
  readonly url: string;
}

/**
 * Starts a hub and waits until it listens.
 *
 * @param bus the bus that it serves
 * @param options its port, by default a free one, and further arguments
 */
export async function startHub(
  bus = "mem:",
  { port = 0, args = [] }: { readonly port?: number; readonly args?: readonly string[] } = {},
): Promise<RunningHub> {
  const { running, address } = await startListening("hub", [
    "--listen",
    `127.0.0.1:${port}`,
    ...transportArguments(),
    ...args,
    bus,
  ]);
  const { port: found } = new URL(address);
  return {
    running,
    port: Number(found),
    url: `ws://127.0.0.1:${found}/`,
    [Symbol.asyncDispose]: () => running[Symbol.asyncDispose](),
  };
}

/** A hub that is killed and restarted on the same port and bus. */
export class RestartedHub implements AsyncDisposable {
  #hub: RunningHub;
  readonly #bus: string;

  private constructor(hub: RunningHub, bus: string) {
    this.#hub = hub;
    this.#bus = bus;
  }

  /** Starts a hub. */
  static async start(bus = "mem:"): Promise<RestartedHub> {
    return new RestartedHub(await startHub(bus, { port: await freePort() }), bus);
  }

  /** Its address. */
  get url(): string {
    return this.#hub.url;
  }

  /** Kills the hub with SIGKILL. */
  async kill(): Promise<void> {
    this.#hub.running.signal("SIGKILL");
    await this.#hub[Symbol.asyncDispose]();
  }

  /** Starts the hub again. */
  async restart(): Promise<void> {
    this.#hub = await startHub(this.#bus, { port: this.#hub.port });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#hub[Symbol.asyncDispose]();
  }
}
