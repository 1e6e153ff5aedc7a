/**
 * The parts of the NATS client that Ollie uses. In lib, only this module names its release, and only a NATS bus
 * loads it. The release is exact, since `transport.ts` replaces a private method of the client. The npm package names
 * it, too, in `tools/release/npm/nats.js`.
 *
 * @module
 */
export { credsAuthenticator, errors, headers } from "npm:@nats-io/nats-core@3.5.0";
export type {
  ConnectionOptions,
  Msg,
  MsgHdrs,
  NatsConnection,
  ServerInfo,
  Subscription,
} from "npm:@nats-io/nats-core@3.5.0";
// For the transport, its connection, and the bytes of a message. WORKAROUND(@nats-io/nats-core 3.5.0): These are
// internal, so only releases that are known to have them are accepted.
export {
  checkOptions,
  deferred,
  MsgImpl,
  NatsConnectionImpl,
  ProtocolHandler,
} from "npm:@nats-io/nats-core@3.5.0/internal";
export type { Deferred, Server, Transport } from "npm:@nats-io/nats-core@3.5.0/internal";
export {
  AckPolicy,
  DeliverPolicy,
  JetStreamApiError,
  jetstreamManager,
  RetentionPolicy,
  StorageType,
} from "npm:@nats-io/jetstream@3.5.0";
export type {
  ApiError,
  ConsumerConfig,
  ConsumerInfo,
  JetStreamManager,
  MsgRequest,
  PeerInfo,
  PurgeOpts,
  StreamConfig,
  StreamInfo,
} from "npm:@nats-io/jetstream@3.5.0";

/** A message that was fetched from a stream. */
export interface StoredMsg {
  readonly subject: string;
  readonly seq: number;
  /** When the server stored it, in RFC 3339. */
  readonly timestamp: string;
  readonly data: Uint8Array;
  string(): string;
  /** The headers, if a consumer has delivered the message. Read them with `parseStoredHeaders`. */
  readonly lines?: readonly (readonly [name: string, value: string])[];
}
