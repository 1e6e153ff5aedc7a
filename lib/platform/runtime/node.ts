/**
 * Deno's modules of Node, for code that also goes into pages. An import of `node:` would fail in their bundlers, and
 * the types of Node conflict with those of the DOM.
 *
 * @module
 */
import { getDenoRuntime } from "./deno.ts";

type Callback = (error?: unknown) => void;

/** The parts of `Duplex` that this code uses. */
export interface Duplex {
  push(chunk: Uint8Array | null): void;
  destroy(error: unknown): void;
}

interface DuplexOptions {
  read(this: Duplex): void;
  writev(chunks: { chunk: Uint8Array }[], done: Callback): void;
  final(done: Callback): void;
}

interface BufferConstructor {
  from(bytes: Uint8Array): Uint8Array;
  concat(parts: readonly Uint8Array[]): Uint8Array;
}

/** The parts of `AsyncLocalStorage` that this code uses. */
export interface AsyncStorage<Store> {
  getStore(): Store | undefined;
  run<Result>(store: Store, task: () => Result): Result;
}

interface BlockList {
  addSubnet(address: string, prefixLength: number, family: "ipv6"): void;
  check(address: string, family: "ipv6"): boolean;
}

type RunInContext = <Result>(task: () => Result) => Result;

/** The parts of Node's modules that code for pages uses. Other code states the type of its module. */
interface BuiltinModules {
  "node:async_hooks": { AsyncLocalStorage: { new <Store>(): AsyncStorage<Store>; snapshot(): RunInContext } };
  "node:stream": { Duplex: new (options: DuplexOptions) => Duplex };
  "node:buffer": { Buffer: BufferConstructor };
  "node:crypto": {
    hash(algorithm: string, text: string, encoding: "hex" | "base64url"): string;
    timingSafeEqual(one: Uint8Array, other: Uint8Array): boolean;
  };
  "node:net": { BlockList: new () => BlockList; isIP(text: string): number };
  "node:worker_threads": { isMainThread: boolean; parentPort: unknown };
  "node:zlib": {
    gzipSync(text: string, options: { level: number }): Uint8Array;
    gunzipSync(bytes: Uint8Array): Uint8Array;
  };
}

interface NodeProcess {
  env: object;
  nextTick(callback: () => void): void;
  getBuiltinModule(name: string): unknown;
}

/** Returns the global `process`. A browser has none. */
export function getNodeProcess(): NodeProcess {
  return Reflect.get<object, string>(globalThis, "process");
}

/** Whether this runtime has Node's modules. A bundler may give a page a `process` with only its `env`. */
export function hasBuiltinModules(): boolean {
  return getDenoRuntime() !== undefined || "getBuiltinModule" in Object(getNodeProcess());
}

const loadedModules = new Map<string, unknown>();

/**
 * Returns a module of Node. Its first call for a module may run the pending microtasks.
 *
 * WORKAROUND(Deno 2.9.6): In a request handler or a timer, Deno runs them in the middle of loading a module. If one of
 * them needs a module too, it finds that half initialized, and throws. So they run first. To load the modules ahead
 * would add 20 ms or more to the start of each program.
 */
export function loadBuiltinModule<Name extends keyof BuiltinModules>(name: Name): BuiltinModules[Name];
export function loadBuiltinModule<Module>(name: string): Module;
export function loadBuiltinModule(name: string): unknown {
  if (!loadedModules.has(name)) {
    const deno = Object(getDenoRuntime());
    deno[deno.internal]?.core?.runMicrotasks?.();
    loadedModules.set(name, getNodeProcess().getBuiltinModule(name));
  }
  return loadedModules.get(name);
}

/** Returns a function that runs a task in the present async context. A browser has none. */
export function captureAsyncContext(): RunInContext {
  return hasBuiltinModules() ? loadBuiltinModule("node:async_hooks").AsyncLocalStorage.snapshot() : (task) => task();
}

/** Settles when the last import has restored `process.env`. */
let lastImport: Promise<unknown> | undefined;

/**
 * Imports a package that reads environment variables while it loads. Deno throws if the program may not read them.
 *
 * @param variables the values that the package gets instead
 */
export function importWithVariables<Module>(
  variables: Readonly<Record<string, string>>,
  importModule: () => Promise<Module>,
): Promise<Module> {
  const run = () => {
    const process = getNodeProcess();
    const { env } = process;
    const mayList = (getDenoRuntime()?.permissions.querySync({ name: "env" }).state ?? "granted") === "granted";
    // The program runs on during the import, and may copy or change its environment.
    process.env = new Proxy(Object.create(env, Object.getOwnPropertyDescriptors(variables)), {
      deleteProperty: (_, name) => Object.hasOwn(variables, name) || Reflect.deleteProperty(env, name),
      ownKeys: () => mayList ? Reflect.ownKeys(env) : [],
      getOwnPropertyDescriptor: (_, name) => Reflect.getOwnPropertyDescriptor(env, name),
    });
    return importModule().finally(() => void (process.env = env));
  };
  return lastImport = Promise.resolve(lastImport).then(run, run);
}
