/**
 * The state of a client whose CONNECT the server has accepted. The parts of its connection share it.
 *
 * @module
 */
import type { BatchEvent, RawBus } from "../../core/bus/bus.ts";
import type { SessionName } from "../../core/bus/session_store.ts";
import type { SendBufferBudget } from "../../platform/runtime/memory_budget.ts";
import type { Visitor } from "../auth/visitor.ts";
import type { FilterQuota } from "../shared/filter_quota.ts";
import type { Capabilities } from "./capabilities.ts";
import type { PacketStream } from "./packet_stream.ts";
import type { Router } from "./router.ts";
import type { MqttSession } from "./session.ts";
import type { Share } from "./share.ts";
import type { Shares } from "./shares.ts";

/** The parts of the server that all clients share. */
export interface ClientHost {
  /** The bus that has the events. */
  readonly bus: RawBus;
  /** The capabilities of the bus. */
  readonly capabilities: Capabilities;
  /** The topic filters of all connected clients. */
  readonly filters: FilterQuota;
  /** The source of live events. */
  readonly router: Router;
  /** The shared subscriptions. */
  readonly shares: Shares;
  /** The memory budget for messages that clients have yet to read or acknowledge. */
  readonly unread: SendBufferBudget;
  /** The memory budget for stored events that wait until their clients can take them. */
  readonly waiting: SendBufferBudget;
  /** The bytes of the messages of all clients that wait for the bus. Small ones may exceed the maximum. */
  readonly inbound: { bytes: number; readonly maxBytes: number; readonly onFull: () => void };
  /** Receives a client's violation, as a sentence. */
  readonly report: (message: string) => void;
  /** Receives messages for the operator. */
  readonly log: (message: string) => void;
  /** Receives a kind of error, and a sentence about a fault of the server. */
  readonly warn: (kind: string, message: string) => void;
  /** Receives a client and a kind of error, and a sentence about missed events. MQTT cannot report them to the client. */
  readonly logMissed: (kind: string, message: string) => void;
  /** Receives a client and a kind of error, and a sentence about a packet that was acknowledged but refused. */
  readonly logDroppedMessage: (kind: string, message: string) => void;
}

/** A client of the MQTT server. */
export interface ConnectedClient {
  /** The server. */
  readonly host: ClientHost;
  /** The packets on the client's connection. */
  readonly packets: PacketStream;
  /** The MQTT client identifier. */
  readonly id: string;
  /** The name of its session. */
  readonly name: SessionName;
  /** Decides what the client may do. */
  readonly visitor: Visitor;
  /** Its session. */
  readonly session: MqttSession;
  /** Waits until its rates allow an event. Resolves with `false` if the connection closes first. */
  readonly throttle: (event: BatchEvent) => Promise<boolean>;
  /** Saves a stored session, and some shares if they are stored. The packets that are queued from now on wait for that. */
  readonly saveSession: (...shares: (Share | undefined)[]) => Promise<void> | undefined;
  /** Closes the connection because of an error. */
  readonly fail: (error: unknown) => Promise<void>;
}
