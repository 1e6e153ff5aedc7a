/**
 * A bus on NATS: {@linkcode NatsBus}. Importing this module also lets `openBus` open `nats://…`.
 * It brings the NATS client, which no other module of Ollie loads.
 *
 * ```ts ignore
 * import { NatsBus } from "@ollie/ollie/nats";
 *
 * await using bus = new NatsBus("nats://nats.example/app", { createStream: true });
 * await bus.publish("color", "red");
 * ```
 *
 * @module
 */
import { driver } from "./backend.ts";
import { NatsBus } from "./nats_bus.ts";

export { NatsBus };
export type { NatsOptions } from "./options.ts";

driver.open = (address, options) => NatsBus.open(address, options);
