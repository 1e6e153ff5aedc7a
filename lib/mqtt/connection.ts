/**
 * One connection of an MQTT client, from its CONNECT to its end.
 *
 * @module
 */
import { waitAtMost } from "../async/timers.ts";
import { Access } from "../auth/access.ts";
import type { AccessListener } from "../auth/client_access.ts";
import { formatDrop } from "../network/drop_log.ts";
import type { ByteStream } from "../network/input.ts";
import { messageOf } from "../runtime/errors.ts";
import type { MemoryBudget } from "../runtime/memory_budget.ts";
import type { FilterOwner } from "../server/filter_quota.ts";
import type { ClientHost, ConnectedClient } from "./connected_client.ts";
import { Outbox } from "./outbox.ts";
import type { Mqtt } from "./protocol/codec.ts";
import { PacketStream, type PacketStreamOptions } from "./protocol/packet_stream.ts";
import { connectReturnCode, MqttError, Reason, toMqttError } from "./protocol/reason.ts";
import { checkedTopic, ClientPublisher, MAX_ALIAS, MAX_RECEIVED, willOf } from "./publisher.ts";
import type { Session, SessionOwner, Sessions, Will } from "./sessions.ts";
import { ClientSubscriber } from "./subscriber.ts";

/** The server, as its connections use it. */
export interface ConnectionHost extends ClientHost, PacketStreamOptions {
  /** The memory budget that the incomplete packets of clients share once these have logged in. */
  readonly memory: MemoryBudget;
  /** The sessions of all clients. */
  readonly sessions: Sessions;
  /**
   * Finds the permissions of a client.
   *
   * @throws {MqttError} If the server does not know the password.
   */
  readonly logIn: (password: string | undefined) => Promise<Login>;
  /** Logs why the server has closed the connection. `clientId` is known once the CONNECT has arrived. */
  readonly logDrop: (reason: string, clientId?: string) => void;
  /** Is called when a client has logged in. */
  readonly connected: () => void;
}

/** An authenticated client. */
export interface Login {
  /** The permissions of the client; `undefined` stands for all. */
  readonly access: Access | undefined;
  /**
   * Watches for permission changes.
   *
   * @param listener receives changed permissions, or `undefined` and a reason when there are none any more
   * @returns a function that stops it
   */
  readonly keep: (listener: AccessListener) => () => void;
}

/** Maximum time until the CONNECT of a client has arrived, in milliseconds. */
const CONNECT_MS = 10_000;

/** The reason for closing a connection after that time. */
export const NO_CONNECT = "the client sent no CONNECT in time";

/** Maximum time for which a write may wait until the client reads, in milliseconds. */
const WRITE_MS = 60_000;

/** Maximum time to send a client the reason why its connection closes, in milliseconds. */
const FAREWELL_MS = 1000;

/** Maximum time for which a session outlasts its connection, in milliseconds: a day. */
const MAX_SESSION_MS = 86_400_000;

/** The permissions of a client once its token is revoked, until its connection has closed. */
const NONE = new Access({ publish: [], subscribe: [], work: [] });

/** Maximum characters of a client identifier. The server may keep many of them. */
const MAX_ID_CHARACTERS = 256;

/** The session of a client whose CONNECT the server has accepted, and the objects that handle its packets. */
interface Service {
  readonly session: Session;
  readonly publisher: ClientPublisher;
  readonly subscriber: ClientSubscriber;
  readonly outbox: Outbox;
  /** Whether the CONNECT has asked for a session that outlasts the connection. */
  readonly isDurable: boolean;
  /** Stops watching for permission changes. */
  readonly forget: () => void;
}

/** The state of one client connection. */
export class MqttConnection implements FilterOwner, SessionOwner {
  readonly #host: ConnectionHost;
  readonly #packets: PacketStream;
  readonly #began = performance.now();
  /**
   * When the connection began to wait for the next packet, on the clock of `performance.now()`. `Infinity` while it
   * handles one.
   */
  #waitingSince = Infinity;
  #keepAliveMs = 0;
  /** The client identifier, once the CONNECT has arrived. */
  #clientId: string | undefined;
  /** The name of the session, and the session itself, once this connection has asked for it. */
  #name = "";
  #opening: ReturnType<Sessions["open"]> | undefined;
  #service: Service | undefined;
  /** Whether the client has a CONNACK. */
  #isOpen = false;
  /** Whether the connection is closing. */
  #isEnding = false;
  #will: Will | undefined;
  readonly #closed = Promise.withResolvers<void>();
  readonly #ended = Promise.withResolvers<void>();

  /**
   * @param stream the connection, which this object closes
   * @param host its server
   */
  constructor(stream: ByteStream, host: ConnectionHost) {
    this.#host = host;
    this.#packets = new PacketStream(stream, host, (reason) => this.#drop(reason));
  }

  /** Serves the client until the connection closes. Never rejects. */
  async run(): Promise<void> {
    // A packet may still wait for the bus.
    await Promise.race([this.#serve(), this.#closed.promise]);
    this.close();
    await this.#end();
    this.#ended.resolve();
  }

  /** Closes the connection at once. */
  close(): void {
    this.#stop();
    this.#packets.close();
    this.#closed.resolve();
  }

  #drop(reason: string): void {
    if (!this.#isEnding) this.#host.logDrop(reason, this.#clientId);
    this.close();
  }

  /** Handles no further packet, and sends no further message. Another client of a shared subscription can have it. */
  #stop(): void {
    this.#isEnding = true;
    this.#service?.outbox.end();
  }

  get filters(): number {
    return this.#service?.session.subscriptions.size ?? 0;
  }

  dropFilters(): void {
    this.#fail(new MqttError(Reason.quotaExceeded, "the clients of this server have too many subscriptions"));
  }

  /** Closes the connection of a server that stops. The will is not published, since the client has not failed. */
  async shutDown(): Promise<void> {
    this.#will = undefined;
    await this.#fail(new MqttError(Reason.serverShuttingDown, "this server is closing; connect again later"));
    await this.#ended.promise;
  }

  async takeOver(): Promise<void> {
    await this.#fail(new MqttError(Reason.sessionTakenOver, "the client has another connection with this identifier"));
    await this.#ended.promise;
  }

  /**
   * Closes the connection if it has exceeded a time limit. The server calls it about once a second.
   *
   * @param now the value of `performance.now()`
   */
  check(now: number): void {
    if (this.#clientId === undefined && now - this.#began > CONNECT_MS) {
      this.#drop(NO_CONNECT);
    } else if (now - this.#packets.writingSince > WRITE_MS) {
      this.#drop("the client has read nothing for a minute");
    } else if (this.#keepAliveMs > 0 && now - this.#waitingSince > 1.5 * this.#keepAliveMs) {
      this.#fail(new MqttError(Reason.keepAliveTimeout, "the client was silent for longer than its keep alive"));
    }
  }

  async #serve(): Promise<void> {
    try {
      const first = await this.#packets.readConnect();
      if (first === undefined) return;
      const service = await this.#connect(first);
      while (service !== undefined && !this.#isEnding) {
        this.#waitingSince = performance.now();
        const packet = await this.#packets.read();
        this.#waitingSince = Infinity;
        // Handle no packet after `#end`, since nothing would cancel a new subscription.
        if (packet === undefined || this.#isEnding) return;
        await this.#handle(packet, service);
      }
    } catch (error) {
      await this.#fail(error);
    }
  }

  /**
   * Closes the connection because of an error. Sends the client the reason first, if its version of MQTT has a packet
   * for that.
   */
  readonly #fail = async (error: unknown): Promise<void> => {
    if (this.#isEnding) return;
    this.#stop();
    const refusal = toMqttError(error);
    if (refusal === undefined || refusal.reason === Reason.serverShuttingDown) {
      this.#host.report(formatDrop({ name: this.#clientId }, messageOf(error)));
    } else this.#host.logDrop(refusal.message, this.#clientId);
    const last = refusal && this.#farewell(refusal);
    if (last !== undefined) await waitAtMost(FAREWELL_MS, this.#packets.send(last).catch(() => {}));
    this.close();
  };

  /** Returns the packet that reports an error to the client, if there is one. */
  #farewell({ reason: reasonCode, message }: MqttError): Mqtt.Packet | undefined {
    const properties = { reasonString: message };
    if (this.#isOpen) {
      if (this.#packets.dialect.protocolVersion !== 5) return undefined;
      // Only a CONNACK may have that reason. A client takes such a DISCONNECT for malformed.
      const allowed = reasonCode === Reason.serverUnavailable ? Reason.unspecifiedError : reasonCode;
      return { cmd: "disconnect", reasonCode: allowed, properties };
    }
    // Without a CONNECT, the client may speak another protocol.
    if (this.#clientId === undefined && reasonCode !== Reason.unsupportedProtocolVersion) return undefined;
    return { cmd: "connack", sessionPresent: false, reasonCode, returnCode: connectReturnCode(reasonCode), properties };
  }

  async #end(): Promise<void> {
    if (this.#opening === undefined) return;
    this.#service?.forget();
    await this.#service?.subscriber.end();
    await this.#host.sessions.release(this.#name, (await this.#opening).session, this.#will);
  }

  /** Accepts a client. Returns `undefined` if the connection has closed meanwhile. */
  async #connect(packet: Mqtt.IConnectPacket): Promise<Service | undefined> {
    const { protocolVersion, clean: isClean = true, keepalive = 0, will, properties = {} } = packet;
    const password = packet.password?.toString();
    this.#clientId = packet.clientId;
    if (properties.receiveMaximum === 0 || properties.maximumPacketSize === 0) {
      throw new MqttError(Reason.protocolError, "a CONNECT has a maximum of 0, so the client could receive nothing");
    }
    if (properties.authenticationMethod !== undefined) {
      throw new MqttError(Reason.badAuthenticationMethod, "this server authenticates clients only by a password");
    }
    if (packet.clientId === "" && protocolVersion === 4 && !isClean) {
      throw new MqttError(Reason.clientIdentifierNotValid, "a session that is to be kept needs a client identifier");
    }
    if (packet.clientId.length > MAX_ID_CHARACTERS) {
      throw new MqttError(
        Reason.clientIdentifierNotValid,
        `a client identifier has ${MAX_ID_CHARACTERS} characters at most`,
      );
    }
    const { access, keep } = await this.#host.logIn(password);
    if (this.#isEnding) return undefined;
    if (will !== undefined) checkedTopic(will, access);
    const assignedClientIdentifier = packet.clientId === "" ? crypto.randomUUID() : undefined;
    const id = assignedClientIdentifier ?? packet.clientId;
    this.#packets.memory = this.#host.memory;
    // To resume a thousand subscriptions may take seconds.
    this.#host.connected();
    // Clients with other tokens cannot take over the session. The name in a token has no space.
    this.#name = `${access?.name ?? ""} ${id}`;
    const wantedSeconds = protocolVersion === 5 ? properties.sessionExpiryInterval ?? 0 : isClean ? 0 : Infinity;
    const lifetimeMs = this.#lifetimeMs(wantedSeconds);
    this.#opening = this.#host.sessions.open(this.#name, this, { isClean, lifetimeMs });
    const { session, isPresent } = await this.#opening;
    // The connection may have closed while it waited for another one to end.
    if (this.#isEnding) return undefined;
    const client: ConnectedClient = { host: this.#host, packets: this.#packets, id, access, session, fail: this.#fail };
    const outbox = new Outbox(client, packet);
    const subscriber = new ClientSubscriber(client, outbox);
    const publisher = new ClientPublisher(client, properties.requestProblemInformation);
    const forget = keep(async (changed, reason = "the permissions of the token have changed") => {
      client.access = changed ?? NONE;
      if (changed !== undefined && await subscriber.isPermitted()) return;
      this.#fail(new MqttError(Reason.notAuthorized, reason));
    });
    this.#service = { session, subscriber, publisher, outbox, forget, isDurable: wantedSeconds > 0 };
    const start = await subscriber.resume();
    this.#isOpen = true;
    // A closure would keep this connection in memory for as long as the will waits.
    this.#will = willOf(packet, client, this.#host.logIn.bind(undefined, password));
    this.#keepAliveMs = keepalive * 1000;
    await this.#packets.send({
      cmd: "connack",
      sessionPresent: isPresent,
      reasonCode: Reason.success,
      returnCode: Reason.success,
      properties: {
        assignedClientIdentifier,
        sessionExpiryInterval: lifetimeMs / 1000,
        receiveMaximum: MAX_RECEIVED,
        maximumPacketSize: this.#host.maxPacketBytes,
        topicAliasMaximum: MAX_ALIAS,
      },
    });
    outbox.resend().catch(this.#fail);
    start();
    return this.#service;
  }

  /** Returns how long the server keeps a session after its connection, in milliseconds. */
  #lifetimeMs(wantedSeconds: number): number {
    return Math.min(wantedSeconds * 1000, MAX_SESSION_MS);
  }

  /** Handles a packet. */
  #handle(packet: Mqtt.Packet, service: Service): Promise<void> | void {
    switch (packet.cmd) {
      case "publish":
        return service.publisher.receive(packet);
      case "pubrel":
        return service.publisher.release(packet.messageId ?? 0);
      case "puback":
      case "pubrec":
      case "pubcomp":
        return service.outbox.acknowledge(packet);
      case "subscribe":
        return service.subscriber.subscribe(packet);
      case "unsubscribe":
        return service.subscriber.unsubscribe(packet);
      case "pingreq":
        return this.#packets.send({ cmd: "pingresp" });
      case "disconnect":
        return this.#disconnect(packet, service);
      default:
        throw new MqttError(Reason.protocolError, `a client may not send a ${packet.cmd.toUpperCase()} now`);
    }
  }

  #disconnect({ reasonCode = Reason.success, properties }: Mqtt.IDisconnectPacket, service: Service): void {
    const seconds = properties?.sessionExpiryInterval;
    if (seconds !== undefined) {
      if (seconds > 0 && !service.isDurable) {
        throw new MqttError(Reason.protocolError, "a DISCONNECT cannot keep a session whose CONNECT has no expiry");
      }
      service.session.lifetimeMs = this.#lifetimeMs(seconds);
    }
    if (reasonCode === Reason.success) this.#will = undefined;
    this.close();
  }
}
