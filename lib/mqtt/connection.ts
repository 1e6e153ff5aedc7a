/**
 * One connection of an MQTT client, from its CONNECT to its end.
 *
 * @module
 */
import { Access } from "../auth/access.ts";
import type { AccessListener } from "../auth/client_access.ts";
import { waitAtMost } from "../internal/async/timers.ts";
import { messageOf } from "../internal/errors.ts";
import type { MemoryBudget } from "../internal/memory.ts";
import type { ByteStream } from "../internal/network/input.ts";
import type { FilterOwner } from "../serving/filter_quota.ts";
import type { ClientHost, ConnectedClient } from "./connected_client.ts";
import {
  type ClientPacket,
  type ConnectPacket,
  encodeConnack,
  encodeDisconnect,
  encodePingresp,
  type Message,
} from "./protocol/packet.ts";
import { PacketStream, type PacketStreamOptions } from "./protocol/packet_stream.ts";
import { MqttError, Reason, toMqttError } from "./protocol/reason.ts";
import { checkedTopic, ClientPublisher, MAX_RECEIVED } from "./publisher.ts";
import type { Session, SessionOwner, Sessions } from "./sessions.ts";
import { ClientSubscriber } from "./subscriber.ts";

/** The server, as its connections use it. */
export interface ConnectionHost extends ClientHost, PacketStreamOptions {
  /** The memory that the incomplete packets of clients share once these have logged in. */
  readonly memory: MemoryBudget;
  /** The sessions of all clients. */
  readonly sessions: Sessions;
  /**
   * Finds the permissions of a client.
   *
   * @throws {MqttError} If the server does not know the password.
   */
  readonly logIn: (password: string | undefined) => Promise<Login>;
  /** Is called when a client has logged in. */
  readonly connected: () => void;
}

/** A client that the server has let in. */
export interface Login {
  /** The permissions of the client; `undefined` stands for all. */
  readonly access: Access | undefined;
  /**
   * Follows the permissions.
   *
   * @param listener receives changed permissions, or `undefined` and a reason when there are none any more
   * @returns a function that stops it
   */
  readonly keep: (listener: AccessListener) => () => void;
}

/** Maximum time until the CONNECT of a client has arrived, in milliseconds. */
const CONNECT_MS = 10_000;

/** Maximum time for which a write may wait until the client reads, in milliseconds. */
const WRITE_MS = 60_000;

/** Maximum time to send a client the reason why its connection closes, in milliseconds. */
const FAREWELL_MS = 1000;

/** Maximum time for which a session outlasts its connection, in milliseconds: a day. */
const MAX_SESSION_MS = 86_400_000;

/** What a client may do once its token is revoked, until its connection has closed. */
const NONE = new Access({ publish: [], subscribe: [], work: [] });

/** Maximum characters of a client identifier. The server may keep many of them. */
const MAX_ID_CHARACTERS = 256;

/** The session of a client whose CONNECT the server has accepted, and the objects that handle its packets. */
interface Service {
  readonly session: Session;
  readonly publisher: ClientPublisher;
  readonly subscriber: ClientSubscriber;
  /** Stops following the permissions of the client. */
  readonly forget: () => void;
}

/** A connection. */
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
  /** The name of the session, once it is open. */
  #name = "";
  #service: Service | undefined;
  /** Whether the client has a CONNACK. */
  #isOpen = false;
  /** Whether the connection is closing. It then handles no further packet. */
  #isEnding = false;
  #will: Message | undefined;
  readonly #closed = Promise.withResolvers<void>();
  readonly #ended = Promise.withResolvers<void>();

  /**
   * @param stream the connection, which this object closes
   * @param host its server
   */
  constructor(stream: ByteStream, host: ConnectionHost) {
    this.#host = host;
    this.#packets = new PacketStream(stream, host);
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
    this.#isEnding = true;
    this.#packets.close();
    this.#closed.resolve();
  }

  get filters(): number {
    return this.#service?.session.subscriptions.size ?? 0;
  }

  dropFilters(): void {
    this.#fail(new MqttError(Reason.quotaExceeded, "the clients of this server have too many subscriptions"));
  }

  /** Closes the connection of a server that stops. The will is not published, since the client has not gone. */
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
    const isLate = this.#clientId === undefined && now - this.#began > CONNECT_MS;
    if (isLate || now - this.#packets.writingSince > WRITE_MS) {
      this.close();
    } else if (this.#keepAliveMs > 0 && now - this.#waitingSince > 1.5 * this.#keepAliveMs) {
      this.#fail(new MqttError(Reason.keepAliveTimeout, "the client was silent for longer than its keep alive"));
    }
  }

  async #serve(): Promise<void> {
    try {
      const first = await this.#packets.readConnect();
      if (first === undefined) return;
      const service = await this.#connect(first);
      while (service !== undefined) {
        this.#waitingSince = performance.now();
        const packet = await this.#packets.read();
        this.#waitingSince = Infinity;
        // Handle no packet after `#end`, since nothing would cancel a new subscription.
        if (packet === undefined || this.#isEnding || !await this.#handle(packet, service)) return;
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
    this.#isEnding = true;
    this.#host.report(`closes the connection of ${JSON.stringify(this.#clientId ?? "")}: ${messageOf(error)}`);
    const refusal = toMqttError(error);
    const last = refusal && this.#farewell(refusal);
    if (last !== undefined) await waitAtMost(FAREWELL_MS, this.#packets.write(last).catch(() => {}));
    this.close();
  };

  /** Returns the packet that tells the client of a refusal, if there is one. */
  #farewell({ reason, message }: MqttError): Uint8Array | undefined {
    const { version } = this.#packets;
    if (this.#isOpen) return version === 5 ? encodeDisconnect(reason, message) : undefined;
    // Without a CONNECT, the client may speak another protocol.
    if (this.#clientId === undefined && reason !== Reason.unsupportedProtocolVersion) return undefined;
    return encodeConnack(version, { reason, properties: { reasonString: message } });
  }

  async #end(): Promise<void> {
    const service = this.#service;
    if (service === undefined) return;
    service.forget();
    await service.subscriber.end();
    this.#host.sessions.release(this.#name, service.session);
    try {
      if (this.#will !== undefined) await service.publisher.publish(this.#will);
    } catch (error) {
      this.#host.report(`cannot publish the will of ${JSON.stringify(this.#clientId)}: ${messageOf(error)}`);
    }
  }

  /** Accepts a client. Returns `undefined` if the connection has closed meanwhile. */
  async #connect(packet: ConnectPacket): Promise<Service | undefined> {
    const { version, cleanStart, keepAliveSeconds, will, password, properties } = packet;
    this.#packets.version = version;
    this.#clientId = packet.clientId;
    if (properties.authenticationMethod !== undefined) {
      throw new MqttError(Reason.badAuthenticationMethod, "this server authenticates clients only by a password");
    }
    if (packet.clientId === "" && version === 4 && !cleanStart) {
      throw new MqttError(Reason.clientIdentifierNotValid, "a session that is to be kept needs a client identifier");
    }
    if (packet.clientId.length > MAX_ID_CHARACTERS) {
      throw new MqttError(
        Reason.clientIdentifierNotValid,
        `a client identifier has ${MAX_ID_CHARACTERS} characters at most`,
      );
    }
    const { access, keep } = await this.#host.logIn(password);
    if (will !== undefined) checkedTopic(will, access);
    const assignedClientIdentifier = packet.clientId === "" ? crypto.randomUUID() : undefined;
    const id = assignedClientIdentifier ?? packet.clientId;
    this.#packets.memory = this.#host.memory;
    // To resume a thousand subscriptions may take seconds.
    this.#host.connected();
    // Clients with other tokens cannot take over the session. The name in a token has no space.
    this.#name = `${access?.name ?? ""} ${id}`;
    const lifetimeMs = this.#host.capabilities.canResume ? lifetimeOf(packet) : 0;
    const options = { isClean: cleanStart, lifetimeMs };
    const { session, isPresent } = await this.#host.sessions.open(this.#name, this, options);
    // The connection may have closed while it waited for another one to end.
    if (this.#isEnding) {
      this.#host.sessions.release(this.#name, session);
      return undefined;
    }
    const client: ConnectedClient = { host: this.#host, packets: this.#packets, id, access, session, fail: this.#fail };
    const subscriber = new ClientSubscriber(client, properties);
    const forget = keep(async (changed, reason = "the permissions of the token have changed") => {
      client.access = changed ?? NONE;
      if (changed !== undefined && await subscriber.isPermitted()) return;
      this.#fail(new MqttError(Reason.notAuthorized, reason));
    });
    this.#service = { session, subscriber, publisher: new ClientPublisher(client), forget };
    const begin = await subscriber.resume();
    this.#isOpen = true;
    this.#will = will;
    this.#keepAliveMs = keepAliveSeconds * 1000;
    await this.#packets.write(encodeConnack(version, {
      reason: Reason.success,
      isSessionPresent: isPresent,
      properties: {
        assignedClientIdentifier,
        sessionExpiryInterval: lifetimeMs / 1000,
        receiveMaximum: MAX_RECEIVED,
        maximumPacketSize: this.#host.maxPacketBytes,
        subscriptionIdentifierAvailable: 0,
        sharedSubscriptionAvailable: 0,
      },
    }));
    begin();
    return this.#service;
  }

  /** Handles a packet. Returns whether there may be another. */
  async #handle(packet: ClientPacket, { session, publisher, subscriber }: Service): Promise<boolean> {
    switch (packet.type) {
      case "publish":
        await publisher.receive(packet);
        return true;
      case "pubrel":
        await publisher.release(packet.id);
        return true;
      case "puback":
        subscriber.acknowledge(packet.id);
        return true;
      case "subscribe":
        if (packet.properties.subscriptionIdentifier !== undefined) {
          throw new MqttError(
            Reason.subscriptionIdentifiersNotSupported,
            "this server has no subscription identifiers",
          );
        }
        await subscriber.subscribe(packet.id, packet.filters);
        return true;
      case "unsubscribe":
        await subscriber.unsubscribe(packet.id, packet.filters);
        return true;
      case "pingreq":
        await this.#packets.write(encodePingresp());
        return true;
      case "disconnect":
        if (packet.reason !== Reason.disconnectWithWill) this.#will = undefined;
        if (packet.properties.sessionExpiryInterval === 0) session.lifetimeMs = 0;
        return false;
      default:
        throw new MqttError(Reason.protocolError, `a client may not send a ${packet.type.toUpperCase()} now`);
    }
  }
}

/** How long the client wants its session to outlast the connection, in milliseconds. */
function lifetimeOf({ version, cleanStart, properties }: ConnectPacket): number {
  if (version === 4) return cleanStart ? 0 : MAX_SESSION_MS;
  return Math.min((properties.sessionExpiryInterval ?? 0) * 1000, MAX_SESSION_MS);
}
