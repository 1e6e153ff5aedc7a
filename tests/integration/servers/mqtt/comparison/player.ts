/** One client of a script, at one broker. It follows the rules of a session, and records what it receives. */
import { connect, type Socket } from "node:net";
import * as mqtt from "mqtt-packet";
import { within } from "../../../../support/deadline.ts";
import type { Acknowledgements, Step } from "./script.ts";

/** A PUBLISH or a PUBREL that a client has received. */
export interface Arrival {
  /** Names the message: its topic, its payload, and the step in which it first arrived. */
  readonly label: string;
  /** Whether the client has had a packet with this identifier, and has not completed it. */
  readonly isRepeat: boolean;
  readonly packet: mqtt.IPublishPacket | mqtt.IPubrelPacket;
}

/** A client. */
export class Player implements Disposable {
  /** The packets since the last comparison. */
  readonly arrivals: Arrival[] = [];
  /** The number of the current step. */
  step = 0;
  readonly #port: number;
  #mode: Acknowledgements = "all";
  /** The incomplete exchanges by identifier, with the answer that this connection has held back. */
  readonly #open = new Map<number, { readonly label: string; answer?: mqtt.Packet }>();
  readonly #answers: mqtt.Packet[] = [];
  #socket: Socket | undefined;
  #connectPacket: mqtt.IConnectPacket | undefined;
  #lastId = 0;
  #onChange = () => {};

  constructor(port: number) {
    this.#port = port;
  }

  get isConnected(): boolean {
    return this.#socket?.closed === false;
  }

  get hasUndelayedWill(): boolean {
    const { will, protocolVersion } = this.#connectPacket ?? {};
    return this.isConnected && will !== undefined && (protocolVersion !== 5 || !will.properties?.willDelayInterval);
  }

  /** Plays a step, and returns the broker's answer. */
  async play(step: Step): Promise<unknown> {
    const messageId = ++this.#lastId;
    switch (step.type) {
      case "connect":
        return await this.#connect(step.packet);
      case "leave":
        if (step.packet !== undefined) this.#send(step.packet);
        this.#socket?.end();
        return await this.waitFor("the end of a connection", () => !this.isConnected);
      case "subscribe": {
        const properties = { subscriptionIdentifier: step.identifier };
        return (await this.#ask({ cmd: "subscribe", messageId, subscriptions: [step.subscription], properties }))
          .granted;
      }
      case "unsubscribe":
        return (await this.#ask({ cmd: "unsubscribe", messageId, unsubscriptions: [step.filter] })).granted;
      case "publish":
        if (step.packet.qos === 0) return this.#send(step.packet);
        await this.#ask({ ...step.packet, messageId });
        if (step.isRepeated) await this.#ask({ ...step.packet, messageId, dup: true });
        if (step.packet.qos === 2) await this.#ask({ cmd: "pubrel", messageId });
        return undefined;
      case "acknowledge":
        this.#mode = step.mode;
        for (const id of this.#open.keys()) this.#answer(id);
    }
  }

  /** Waits until the broker has handled the client's packets, and the answers to its own answers. */
  async flush(): Promise<void> {
    for (let round = 0; round < 2 && this.isConnected; round++) await this.#ask({ cmd: "pingreq" });
  }

  async waitFor(subject: string, isMet: () => boolean): Promise<void> {
    while (!isMet()) await within(new Promise<void>((resolve) => this.#onChange = resolve), subject);
  }

  async #connect(packet: mqtt.IConnectPacket): Promise<unknown> {
    const old = this.#socket;
    const { protocolVersion } = this.#connectPacket = packet;
    const socket = this.#socket = connect({ host: "127.0.0.1", port: this.#port, noDelay: true });
    const parser = mqtt.parser({ protocolVersion }).on(
      "packet",
      (it) => socket === this.#socket && !socket.writableEnded && this.#receive(it),
    );
    socket.on("data", (bytes) => parser.parse(bytes)).on("close", () => this.#onChange()).on("error", () => {});
    const { sessionPresent, reasonCode, returnCode } = await this.#ask(packet);
    await this.waitFor("the end of the old connection", () => old?.closed ?? true);
    return { sessionPresent, code: reasonCode ?? returnCode };
  }

  #receive(packet: mqtt.Packet): void {
    if (packet.cmd === "connack") {
      if (!packet.sessionPresent) this.#open.clear();
      for (const exchange of this.#open.values()) exchange.answer = undefined;
    }
    if (packet.cmd === "publish" || packet.cmd === "pubrel") {
      const { messageId = 0 } = packet;
      const earlier = this.#open.get(messageId);
      const text = packet.cmd === "publish" ? `${packet.topic} ${packet.payload}` : undefined;
      const isRepeat = earlier !== undefined && earlier.label.startsWith(text ?? "");
      const label = isRepeat ? earlier.label : `${text} in step ${this.step}`;
      this.arrivals.push({ label, isRepeat, packet });
      const cmd = packet.cmd === "pubrel" ? "pubcomp" : packet.qos === 2 ? "pubrec" : "puback";
      if (messageId !== 0) this.#open.set(messageId, { label, answer: { cmd, messageId } });
      this.#answer(messageId);
    } else this.#answers.push(packet);
    this.#onChange();
  }

  #answer(id: number): void {
    const exchange = this.#open.get(id);
    const answer = exchange?.answer;
    if (exchange === undefined || answer === undefined || !this.isConnected) return;
    if (this.#mode === "none" || (this.#mode === "no PUBCOMP" && answer.cmd === "pubcomp")) return;
    this.#send(answer);
    exchange.answer = undefined;
    if (answer.cmd !== "pubrec") this.#open.delete(id);
  }

  #send(packet: mqtt.Packet): void {
    this.#socket?.write(mqtt.generate(packet, { protocolVersion: this.#connectPacket?.protocolVersion }));
  }

  async #ask(packet: mqtt.Packet) {
    this.#send(packet);
    await this.waitFor(`the answer to a ${packet.cmd}`, () => this.#answers.length > 0);
    return this.#answers.shift() as Partial<Omit<mqtt.IConnackPacket, "cmd"> & Pick<mqtt.ISubackPacket, "granted">>;
  }

  [Symbol.dispose](): void {
    this.#socket?.destroy();
  }
}
