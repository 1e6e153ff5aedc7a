/**
 * Ollie: an event bus that a shell script, a mount and a browser can all use. A program publishes and subscribes with
 * this module, and {@linkcode openBus} is where it begins.
 *
 * ```ts
 * import { openBus } from "@ollie/ollie";
 *
 * await using bus = await openBus(Deno.makeTempDirSync());
 * await bus.publish("color", "red");
 * for await (const event of bus.subscribe("color", { from: "start" })) {
 *   console.log(event.topic, event.text());
 *   break;
 * }
 * ```
 *
 * Everything that carries events is a {@linkcode Bus}. Everything that serves events takes a `Bus`, also one of your
 * own. Each backend and each interface is a module of its own, which loads none of the others:
 *
 * | module | what it has | where it runs |
 * | --- | --- | --- |
 * | `@ollie/ollie` | {@linkcode openBus}, {@linkcode link}, {@linkcode MemoryBus}, topics and filters | anywhere |
 * | `@ollie/ollie/directory` | `DirectoryBus`, `prune` and `retain`: a directory as a bus | Deno |
 * | `@ollie/ollie/sqlite` | `SqliteBus`, `prune` and `retain`: a SQLite file as a bus | Deno |
 * | `@ollie/ollie/hub` | `serveHub`, `Tokens`, `Hub` and `HubBus`: WebSocket and HTTP | Deno; the last two anywhere |
 * | `@ollie/ollie/ninep` | `serveNinep` and `NinepBus`: a bus as files, over 9P | Deno |
 * | `@ollie/ollie/mqtt` | `serveMqtt`: a bus for MQTT clients | Deno |
 * | `@ollie/ollie/ntfy` | `serveNtfy`: a bus for ntfy clients | Deno |
 * | `@ollie/ollie/iroh` | `serveIroh` and `irohTransport`: a hub for clients that cannot reach its address | Deno |
 * | `@ollie/ollie/nats` | `NatsBus`: a bus on NATS | Deno |
 * | `@ollie/ollie/redis` | `RedisBus`: a bus on Redis or Valkey | Deno |
 * | `@ollie/ollie/spoke` | `Spoke`: a hub as an `EventTarget`; `SpokeRelay`: one connection for all tabs | anywhere |
 * | `@ollie/ollie/pubsub` | `createPubSub`: typed events by `type:id`, over a `Spoke` or a bus | anywhere |
 * | `@ollie/ollie/filter` | `FilterTree`, `compileFilter`: matching topics | anywhere |
 * | `@ollie/ollie/cli` | `main`: the command line | Deno |
 *
 * Anywhere is Deno 2.9, Node 22, Bun 1, browsers, and later releases. In Deno, a directory needs the permission to read
 * and to write it, and a database needs both for its directory. TCP and a hub need the network. A socket in the file
 * system needs the permissions to read, to write and to use the network.
 *
 * @module
 */
export * from "./lib/filter/mod.ts";
export { openBus } from "./lib/backends/open.ts";
export type { BusOptions } from "./lib/backends/registry.ts";
export { type Link, link, type LinkEnd, type LinkOptions } from "./lib/link/link.ts";
export { MemoryBus, type MemoryBusOptions } from "./lib/backends/memory/memory_bus.ts";
export type {
  Bus,
  Published,
  Publisher,
  PublishOptions,
  RequestOptions,
  Selection,
  SubscribeOptions,
  Subscription,
} from "./lib/bus/bus.ts";
export type { DelayedEvent, DelayedEvents } from "./lib/bus/delayed.ts";
export { AbstractBus } from "./lib/bus/abstract_bus.ts";
export type { BusSummary, CatalogEntry, EventCatalog, TopicCount } from "./lib/bus/catalog.ts";
export type { CursorStore } from "./lib/bus/position/cursor_store.ts";
export {
  BusEvent,
  type EventHead,
  type EventHeaders,
  type EventKey,
  type EventParts,
  MAX_PAYLOAD_BYTES,
} from "./lib/event/event.ts";
export { BusError, RefusedEventError, SlowConsumerError } from "./lib/errors/bus_error.ts";
export { GapError, OversizedEventError, UnreadableEventError } from "./lib/event/errors.ts";
export { reply, REPLY_ERROR, REPLY_TO, RequestError } from "./lib/bus/request.ts";
export { Job, JobCancelledError, type RetryOptions } from "./lib/work/job.ts";
export type { JobAction, JobAnswer, JobLease, JobOutput, JobOwner, JobStanding, LeaseAction } from "./lib/work/job.ts";
export type {
  Attempt,
  GroupSettings,
  GroupStatus,
  JobDetails,
  Jobs,
  JobState,
  JobStatus,
  OpenJobState,
  Rate,
  WorkGroups,
  WorkOptions,
  WorkOrder,
} from "./lib/work/work.ts";
export type { Position, StartPosition } from "./lib/bus/position/position.ts";
export { type Clock, formatTime, systemClock } from "./lib/time/clock.ts";
export { checkTopic, MAX_TOPIC_BYTES, RESERVED_PREFIX, TopicError } from "./lib/event/topic.ts";
