/**
 * Ollie: an event bus that a shell script, a mount and a browser can all use. To publish and subscribe from a program,
 * start with {@linkcode openBus}.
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
 * | `@ollie/ollie` | {@linkcode openBus}, {@linkcode link}, {@linkcode MemoryBus}, events, jobs and errors | anywhere |
 * | `@ollie/ollie/directory` | `DirectoryBus`, `prune` and `startRetention`: a directory as a bus | Deno |
 * | `@ollie/ollie/sqlite` | `SqliteBus` and `prune`: a SQLite file as a bus | servers |
 * | `@ollie/ollie/hub` | `serveHub`, `Tokens`, `Hub` and `HubBus`: WebSocket and HTTP | servers; the last two anywhere |
 * | `@ollie/ollie/ninep` | `serveNinep` and `NinepBus`: a bus as files, over 9P | Deno |
 * | `@ollie/ollie/mqtt` | `serveMqtt`: a bus for MQTT clients | Deno |
 * | `@ollie/ollie/ntfy` | `serveNtfy`: a bus for ntfy clients | Deno |
 * | `@ollie/ollie/iroh` | `serveIroh` and `irohTransport`: a hub for clients that cannot reach its address | Deno |
 * | `@ollie/ollie/nats` | `NatsBus`: a bus on NATS | Deno |
 * | `@ollie/ollie/redis` | `RedisBus`: a bus on Redis or Valkey | Deno |
 * | `@ollie/ollie/spoke` | `Spoke`: the client of a hub, as an `EventTarget` | anywhere |
 * | `@ollie/ollie/pubsub` | `createPubSub`: typed events by `type:id`, over a `Spoke` or a bus | anywhere |
 * | `@ollie/ollie/unstable/backend` | `FilterTree`, `compileFilter`: matching topics | anywhere |
 * | `@ollie/ollie/unstable/backend` | `AbstractBus`, `Log` and `LogSubscriptions`: a backend of your own | anywhere |
 * | `@ollie/ollie/unstable/conformance` | `testBackend`: the tests that a backend must pass | servers |
 *
 * Servers are Deno 2.9, Node 22.20 and 24.7, Bun 1.4 and later releases; Node and Bun install the package from npm.
 * Anywhere adds browsers. In Deno, a directory needs the permission to read and to write it, and a database needs both
 * for its directory. TCP and a hub need the network. A socket in the file system needs the permissions to read, to
 * write and to use the network.
 *
 * @module
 */
export * from "./lib/core/typed/mod.ts";
export { openBus } from "./lib/backends/open.ts";
export type { BusOptions } from "./lib/backends/registry.ts";
export type { TokenProvider } from "./lib/backends/hub/token_source.ts";
export type { BusHandle } from "./lib/core/bus/handle.ts";
export { type Link, link, type LinkEnd, type LinkOptions } from "./lib/core/link/link.ts";
export type { OpenedBus } from "./lib/core/typed/wrap.ts";
export { trustPath } from "./lib/platform/files/trust.ts";
