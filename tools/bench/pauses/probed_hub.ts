/** A hub on a copy of the grown bus, with a client that measures its pauses. */
import { Queue } from "../../../lib/platform/async/queue.ts";
import { listSubprotocols, OFFER } from "../../../lib/protocols/hub/agreement.ts";
import { toRecord } from "../../../lib/protocols/hub/envelope.ts";
import { splitBatch } from "../../../lib/protocols/hub/framing.ts";
import type { ClientMessageType, HubMessageType } from "../../../lib/protocols/hub/message.ts";
import { OLLIE } from "../../../tests/support/ollie.ts";
import { sleep } from "../interrupt.ts";
import { readThreadCpuMs } from "../process.ts";
import { Server } from "../server.ts";

/** The restricted caller has many reminders. It need not sit out for long, since that changes no pause. */
const LIMITS = "schedules=1000000,cpu=95";

/** A running hub. */
export class ProbedHub implements AsyncDisposable {
  readonly url: string;
  readonly directory: string;
  readonly #server: Server;

  private constructor(server: Server, directory: string) {
    this.url = `http://127.0.0.1:${server.port}`;
    this.directory = directory;
    this.#server = server;
  }

  /** Copies the files of `buildGrownBus` into a new folder beside them, and serves them. */
  static async start(grown: string, options: readonly string[] = []): Promise<ProbedHub> {
    const directory = Deno.makeTempDirSync({ dir: grown });
    for (const name of ["bus.db", "tokens"]) Deno.copyFileSync(`${grown}/${name}`, `${directory}/${name}`);
    const access = ["--tokens", `${directory}/tokens`, "--limit", LIMITS];
    const command = [...OLLIE, "hub", "-l", "0", "--no-sync", ...access, ...options, `sqlite:${directory}/bus.db`];
    return new ProbedHub(await Server.start(command, "stderr", {}, "any core"), directory);
  }

  /** @throws {Error} If the hub refuses the request. */
  async request(token: string, method: string, path: string, init?: RequestInit): Promise<Response> {
    const headers = { authorization: `Bearer ${token}`, ...init?.headers };
    const response = await fetch(this.url + path, { ...init, method, headers });
    // No worker answers a request.
    if (response.ok || (response.status === 504 && path.startsWith("/request/"))) return response;
    throw new Error(`cannot ${method} ${path.slice(0, 100)}: ${await response.text()}`);
  }

  /**
   * Returns the hub's longest pause during some work, in milliseconds: the most CPU time that one of its threads takes
   * between two answers to pings. Other programs on a busy machine hardly change that.
   */
  async measurePause(work: () => Promise<unknown>): Promise<number> {
    using probe = await HubSocket.open(this.url, "full");
    let [longestMs, isDone] = [0, false];
    let before = readThreadCpuMs(this.#server.pid);
    const ping = async () => {
      while (!isDone) {
        await sleep(1);
        await probe.ask("__ping", {}, "__pong");
        const after = readThreadCpuMs(this.#server.pid);
        for (const [thread, ms] of after) longestMs = Math.max(longestMs, ms - (before.get(thread) ?? 0));
        before = after;
      }
    };
    await Promise.all([ping(), work().finally(() => isDone = true)]);
    return longestMs;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server[Symbol.asyncDispose]();
    Deno.removeSync(this.directory, { recursive: true });
  }
}

/** A WebSocket that sends control messages as they are. */
export class HubSocket implements Disposable {
  readonly #socket: WebSocket;
  readonly #messages = new Queue<string>();
  #onChange: (() => void) | undefined;

  private constructor(socket: WebSocket) {
    this.#socket = socket;
    socket.onopen = () => socket.send(OFFER);
    socket.onclose = () => this.#onChange?.();
    socket.onmessage = ({ data }) => {
      for (const message of splitBatch(data) ?? [data]) {
        if (message.startsWith('{"type":"__')) this.#messages.push(message);
      }
      this.#onChange?.();
    };
  }

  static async open(url: string, token: string): Promise<HubSocket> {
    const socket = new HubSocket(new WebSocket(url, listSubprotocols(token)));
    await socket.#receive("__agreed");
    return socket;
  }

  /** Sends a message, and returns the payload of its answer. For a message without one, awaits that of a ping. */
  ask(type: ClientMessageType, payload: unknown, answer?: HubMessageType): Promise<Record<string, unknown>> {
    this.#socket.send(JSON.stringify({ type, id: "", payload, ref: 1 }));
    return answer === undefined ? this.ask("__ping", {}, "__pong") : this.#receive(answer);
  }

  async #receive(expected: HubMessageType): Promise<Record<string, unknown>> {
    while (this.#socket.readyState !== WebSocket.CLOSED) {
      for (let message; (message = this.#messages.shift()) !== undefined;) {
        const { type, payload } = JSON.parse(message);
        if (type === expected) return toRecord(payload);
        if (type === "__error") throw new Error(`cannot receive ${expected}: ${payload.reason}`);
      }
      await new Promise<void>((resolve) => this.#onChange = resolve);
    }
    throw new Error(`cannot receive ${expected}: the hub has closed the connection`);
  }

  [Symbol.dispose](): void {
    this.#socket.close();
  }
}
