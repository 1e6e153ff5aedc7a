/** A hub in memory, and a socket whose frames the test holds. */
import { MessageAssembler } from "../../../lib/protocols/hub/framing.ts";
import { OFFER } from "../../../lib/protocols/hub/agreement.ts";
import { Hub } from "../../../lib/servers/hub/hub.ts";
import type { HubOptions } from "../../../lib/servers/hub/options.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import type { Heard } from "./raw_websocket.ts";

/** A socket that holds its frames, and reports them as buffered, until the test lets it send. */
export class HeldSocket extends EventTarget {
  readonly readyState = 1;
  readonly handed: string[] = [];
  ended: [code?: number, reason?: string] | undefined;
  #sent = 0;

  get bufferedAmount(): number {
    return this.handed.slice(this.#sent).reduce((sum, text) => sum + text.length, 0);
  }

  send(text: string): void {
    this.handed.push(text);
  }

  close(code?: number, reason?: string): void {
    this.ended = [code, reason];
  }

  /** Sends all frames. */
  drain(): void {
    this.#sent = this.handed.length;
  }

  /** Receives a message of the client. */
  say(envelope: unknown): void {
    this.dispatchEvent(new MessageEvent("message", { data: JSON.stringify(envelope) }));
  }

  /** Agrees on version 1, and drops the hub's answer. */
  async agree(): Promise<void> {
    this.say(JSON.parse(OFFER));
    await until("the agreement", () => this.handed.pop() !== undefined);
  }

  subscribe(topic: string): void {
    this.say({ type: "__subscribe", payload: { topic } });
  }

  /** The frames that the socket has received, with their fragments joined. */
  get messages(): string[] {
    const assembler = new MessageAssembler(Infinity);
    return this.handed.flatMap((text) =>
      assembler.isFragment(text) ? assembler.add(text, text.length)?.text ?? [] : text
    );
  }

  /** The envelopes that the socket has received. */
  get envelopes(): Heard[] {
    return this.messages.flatMap((text) => text.split("\n")).map((line) => JSON.parse(line));
  }
}

/** Creates a hub on a bus in memory, which closes at the end of the block. */
export async function memoryHub(options: HubOptions = {}) {
  const bus = new MemoryBus();
  const hub = new Hub(bus, options);
  await hub.ready;
  return {
    bus,
    hub,
    async [Symbol.asyncDispose]() {
      await hub.close();
      await bus[Symbol.asyncDispose]();
    },
  };
}
