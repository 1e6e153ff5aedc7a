/**
 * The backends of the conformance suite, and the servers through which clients reach them. Each module of the suite
 * exports functions that register the same test bodies for any backend. They use only the public API.
 */
import { HubBus } from "../backends/hub/hub_bus.ts";
import { NinepBus } from "../backends/ninep/ninep_bus.ts";
import type { RawBus } from "../core/bus/bus.ts";
import { isDeno } from "../platform/runtime/system.ts";
import { serveHub } from "../servers/hub/mod.ts";
import { serveNinep } from "../servers/ninep/mod.ts";

/** Stored events, of which the first can be removed. */
export interface Store {
  /** Opens the bus. A bus that stays open during `remove` may still cache the removed events. */
  open(): RawBus;
  /**
   * Prunes the first few of the stored events, which have these ids. Unfinished jobs stay.
   *
   * @param options `keepLatest` spares the last event of each topic; it is true only with the capability `tombstones`
   */
  remove(ids: readonly string[], count: number, options?: { readonly keepLatest: boolean }): Promise<unknown>;
}

/** Serves a bus, if clients reach it at a server. */
export interface Access {
  serve(bus: RawBus, port: number): Promise<{ readonly port: number; close(): Promise<unknown> }>;
  connect(bus: RawBus, port: number): RawBus;
}

/** Uses the bus itself. */
export const direct: Access = {
  serve: () => Promise.resolve({ port: 0, close: () => Promise.resolve() }),
  connect: (bus) => bus,
};

/** Uses a hub. */
export const hub: Access = {
  serve: async (bus, port) => {
    const hub = await serveHub(bus, { port, dashboard: false });
    return { port: Number(new URL(hub.url).port), close: () => hub.close() };
  },
  connect: (_, port) => new HubBus(`ws://127.0.0.1:${port}`),
};

/** Uses a 9P server. */
export const ninep: Access = {
  serve: async (bus, port) => {
    const server = await serveNinep(bus, { listen: `tcp:127.0.0.1:${port}` });
    return { port: Number(server.addresses[0].split(":").at(-1)), close: () => server.close() };
  },
  connect: (_, port) => new NinepBus(`tcp:127.0.0.1:${port}`),
};

/** The ways to reach a bus in this runtime, by name. Only Deno has 9P. */
export const ACCESSES: Readonly<Record<string, Access>> = isDeno ? { direct, hub, ninep } : { direct, hub };

/** A backend under test. */
export interface Backend {
  /** The prefix of the names of the backend's tests. */
  readonly name: string;
  /** Starts the backend's server, if it has one, until the end of the test. Returns a bus without events. */
  open(stack: AsyncDisposableStack): Promise<RawBus>;
}

/** A backend that keeps events. */
export interface StoringBackend extends Backend {
  /**
   * Starts the backend's server, if it has one, until the end of the test. Returns a function that creates an empty
   * store.
   */
  start(stack: AsyncDisposableStack): Promise<() => Store>;
}

/** Describes a backend that keeps events. */
export function defineStoringBackend(name: string, start: StoringBackend["start"]): StoringBackend {
  return { name, start, open: async (stack) => stack.use((await start(stack))().open()) };
}

/** Serves a bus until a stack is disposed, and returns a client. */
export async function connectThrough(access: Access, bus: RawBus, stack: AsyncDisposableStack): Promise<RawBus> {
  const server = await access.serve(bus, 0);
  stack.defer(async () => void await server.close());
  return stack.use(access.connect(bus, server.port));
}

/** Registers a test with `Deno.test`, or with `node:test` in Node and Bun. Its stack is disposed at its end. */
export function registerTest(name: string, run: (stack: AsyncDisposableStack) => Promise<void>): void {
  const runWithStack = async () => {
    await using stack = new AsyncDisposableStack();
    await run(stack);
  };
  if (isDeno) Deno.test(name, runWithStack);
  else globalThis.process.getBuiltinModule("node:test").test(name, runWithStack);
}

/** Registers a test that gets a new bus. */
export function testOn(backend: Backend, name: string, run: (bus: RawBus) => Promise<void>): void {
  registerTest(`${backend.name}: ${name}`, async (stack) => await run(await backend.open(stack)));
}

/** Registers a test that creates its own stores. */
export function testOnStores(backend: StoringBackend, name: string, run: (create: () => Store) => Promise<void>): void {
  registerTest(`${backend.name}: ${name}`, async (stack) => await run(await backend.start(stack)));
}
