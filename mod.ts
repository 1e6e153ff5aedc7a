/**
 * Ollie: an event bus that a shell script, a mount and a browser can all use. To publish and subscribe from a program,
 * start with {@linkcode openBus}.
 *
 * ```ts
 * import { openBus } from "@ollie/ollie";
 *
 * await using bus = await openBus<{ color: [color: string] }>(Deno.makeTempDirSync());
 * await bus.publish("color", "red");
 * for await (const { detail } of bus.subscribe("color", { from: "start", until: "now" })) console.log(detail);
 * ```
 *
 * `openBus` returns a {@linkcode Bus} for every address, and a `Spoke` is one. Each interface is a module of its own,
 * which loads none of the others:
 *
 * | module | what it has | where it runs |
 * | --- | --- | --- |
 * | `@ollie/ollie` | {@linkcode openBus}, {@linkcode link}, and the types of events, jobs and errors | servers |
 * | `@ollie/ollie/spoke` | `Spoke`: the client of a hub, as a bus and an `EventTarget` | anywhere |
 * | `@ollie/ollie/pubsub` | `createPubSub`: GraphQL Yoga's `PubSub` over a bus | anywhere |
 * | `@ollie/ollie/hub` | `serveHub`, `createHubHandler`, `Hub` and `Tokens`: WebSocket and HTTP | servers; `Hub` anywhere |
 * | `@ollie/ollie/ninep` | `serveNinep`: a bus as files, over 9P | Deno |
 * | `@ollie/ollie/mqtt` | `serveMqtt`: a bus for MQTT clients | Deno |
 * | `@ollie/ollie/ntfy` | `serveNtfy`: a bus for ntfy clients | Deno |
 * | `@ollie/ollie/iroh` | `serveIroh` and `irohTransport`: a hub for clients that cannot reach its address | Deno |
 * | `@ollie/ollie/nats` | the driver with which `openBus` opens `nats://…` | servers |
 * | `@ollie/ollie/redis` | the driver with which `openBus` opens `redis://…` | Deno |
 * | `@ollie/ollie/unstable/backend` | `RawBus`, the backends, and the parts of a backend of your own | servers |
 * | `@ollie/ollie/unstable/conformance` | `testBackend`: the tests that a backend must pass | servers |
 *
 * The last two modules, `bus.raw`, Redis streams, Iroh, ntfy and presence are outside semantic versioning.
 *
 * Servers are Deno 2.9.10, Node 26, Bun 1.5 and later releases; Node and Bun install the package from npm.
 * Anywhere adds browsers. In Deno, a directory needs the permission to read and to write it, and a SQLite bus needs
 * both for its directory. TCP and a hub need the network. A socket in the file system needs the permissions to read, to
 * write and to use the network.
 *
 * @module
 */
export * from "./lib/core/typed/mod.ts";
export { type BusOptions, openBus } from "./lib/backends/open.ts";
export type { TokenProvider } from "./lib/backends/hub/token_source.ts";
export type { BusHandle } from "./lib/core/bus/handle.ts";
export { type Link, link, type LinkEnd, type LinkOptions } from "./lib/core/link/link.ts";
export type {
  Pruned,
  PruneLimits,
  PruneOptions,
  PrunePolicy,
  PruneProgress,
  PruneRule,
} from "./lib/core/bus/upkeep.ts";
export type { OpenedBus } from "./lib/core/typed/wrap.ts";
export { trustPath } from "./lib/platform/files/trust.ts";
