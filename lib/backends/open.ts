/**
 * Opens the bus at an address, for a program.
 *
 * @module
 */
import type { AnyEvents, EventMap } from "../core/typed/names.ts";
import { type OpenedBus, wrapBus } from "../core/typed/wrap.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { anyOf, BOOLEAN, checkOptions, FUNCTION, integerFrom, TEXT } from "../platform/runtime/options.ts";
import type { OptionRules } from "../platform/runtime/options.ts";
import { openRawBus } from "./open_raw.ts";
import type { BusOptions } from "./registry.ts";

const RULES: OptionRules<BusOptions> = {
  sync: BOOLEAN,
  token: anyOf(TEXT, FUNCTION),
  ca: TEXT,
  maxQueueBytes: integerFrom(1),
  credentials: TEXT,
  stream: TEXT,
  createStream: BOOLEAN,
  replicas: integerFrom(1),
  keepEvents: TEXT,
  channels: BOOLEAN,
};

/**
 * Opens the bus at an address.
 *
 * | address | backend | where it runs |
 * | --- | --- | --- |
 * | a path, or `dir:PATH` | a directory | Deno |
 * | `sqlite:FILE` | a SQLite database | Deno, Node, Bun |
 * | `mem:` | a new bus within this process | anywhere |
 * | `unix:PATH`, `tcp:HOST:PORT` | the files of a 9P server, such as `ollie serve9p` | Deno |
 * | `ws://HOST:PORT`, `wss://HOST` | a hub, such as `ollie hub`; with a token, `ws://:TOKEN@HOST` | anywhere |
 * | `iroh://SECRET@ENDPOINT` | a hub without a public address, such as `ollie hub --iroh` | Deno |
 * | `nats://HOST:PORT/PREFIX`, `tls://…` | NATS, below a prefix; with a login, `USER:PASSWORD@HOST` | Deno |
 * | `redis://HOST:PORT/KEY`, `rediss://…` | a stream of Redis or Valkey; with a login, `USER:PASSWORD@HOST` | Deno |
 * | `redis+sentinel://HOST:PORT/NAME/KEY`, `redis+unix:///PATH?key=KEY` | the same, by Sentinel or socket | Deno |
 *
 * For NATS, Redis or Iroh, first import `@ollie/ollie/nats`, `@ollie/ollie/redis` or `@ollie/ollie/iroh`.
 *
 * @typeParam Events the id and the value of each type, as {@linkcode EventMap} shows
 * @returns the bus, which has created nothing yet. Only a bus on NATS may have connected, to search for its stream
 * @throws {BusError} If no backend has such addresses, if it does not run here, if an option is wrong, or if that
 * search fails.
 *
 * @example
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import assert from "node:assert/strict";
 *
 * await using bus = await openBus<{ color: [color: string] }>("mem:");
 * await using events = bus.subscribe("color");
 * await bus.publish("color", "red");
 * for await (const event of events) {
 *   assert.equal(event.detail, "red");
 *   break;
 * }
 * ```
 */
export async function openBus<Events extends EventMap<Events> = AnyEvents>(
  address: string,
  options: BusOptions = {},
): Promise<OpenedBus<Events>> {
  if (typeof address !== "string") {
    throw new BusError(
      "invalid",
      `cannot open a bus: its address is ${typeof address}; pass one such as "sqlite:bus.db"`,
    );
  }
  checkOptions("open a bus", options, RULES);
  return wrapBus<Events>(await openRawBus(address, options));
}
