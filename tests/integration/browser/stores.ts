/** The bus of a test of the dashboard. `page_nats_test.ts` runs the same tests on NATS. */
import { openRawBus } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";

/** A kind of bus. */
export type StoreKind = "memory" | "directory" | "sqlite" | "nats";

/** `override` replaces the kind that each test asks for. */
export const stores: { override?: StoreKind } = {};

/** Creates an empty bus. A hub in another process shares it, unless it is in memory. */
export async function openStore(wanted: StoreKind) {
  await using stack = new AsyncDisposableStack();
  const kind = stores.override ?? wanted;
  const { path } = stack.use(temporaryDirectory());
  const address = kind === "nats"
    ? stack.use(await NatsServer.start({ jetStream: true })).url()
    : { memory: "mem:", directory: `${path}/bus`, sqlite: `sqlite:${path}/bus.db` }[kind];
  const bus = stack.use(await openRawBus(address));
  const resources = stack.move();
  return { address, bus, path, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}
