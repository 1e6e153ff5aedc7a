/**
 * Makes a process on Linux take Ollie's branches for macOS, and imitates the differences that they must survive. Those
 * come from the sources of Deno, of its library notify, and of Apple, not from a Mac.
 *
 * `deno task test --macos` preloads this module in the tests, and in each `ollie` that they start.
 */
import fs from "node:fs";
import process from "node:process";

const { chmodSync, dlopen, mkdirSync, statSync, watchFs } = Deno;
const { clearTimeout, setTimeout } = globalThis;
const { fstatSync } = fs;

const PIPE_SYMBOLS = {
  ioctl: { parameters: ["i32", "u64", "buffer"], result: "i32" },
  poll: { parameters: ["buffer", "u64", "i32"], result: "i32" },
} as const;

/** The numbers of FIONBIO and FIONREAD on Linux, by those on macOS. */
const LINUX_REQUESTS = new Map([[0x8004667en, 0x5421n], [0x4004667fn, 0x541bn]]);

/** Opened at the first use, since some processes may not load a library. */
let libc: Deno.DynamicLibrary<typeof PIPE_SYMBOLS>["symbols"] | undefined;

/** Time for which FSEvents holds a change, in milliseconds. */
const LATENCY_MS = 10;

/** Time within which the kernel drops a change that repeats the last one, in milliseconds. */
const REPEAT_WINDOW_MS = 1000;

/** The timers of the changes in flight. All watches of a thread share one stream, whose restart drops them. */
const inFlight = new Set<ReturnType<typeof setTimeout>>();

function restartStream(): void {
  inFlight.forEach((timer) => clearTimeout(timer));
  inFlight.clear();
}

function watchLikeMacos(...args: Parameters<typeof watchFs>): Deno.FsWatcher {
  const watcher = watchFs(...args);
  restartStream();
  let last = { change: "", at: 0 };
  const events = new ReadableStream<Deno.FsEvent>({
    async start(controller) {
      for await (const event of watcher) {
        // No event reports that a writer has closed its file.
        const kind = event.kind === "access" ? "modify" : event.kind;
        const change = `${kind} ${event.paths}`;
        if (kind === "modify" && change === last.change && performance.now() - last.at < REPEAT_WINDOW_MS) continue;
        last = { change, at: performance.now() };
        const timer = setTimeout(() => inFlight.delete(timer) && controller.enqueue({ ...event, kind }), LATENCY_MS);
        inFlight.add(timer);
      }
      restartStream();
      controller.close();
    },
    cancel: close,
  });
  function close(): void {
    restartStream();
    watcher.close();
  }
  return { close, [Symbol.dispose]: close, [Symbol.asyncIterator]: () => events.values() };
}

/** A new directory inherits the group of its parent, but not the set-group-ID bit. */
function mkdirLikeMacos(...[path, options]: Parameters<typeof mkdirSync>): void {
  mkdirSync(path, options);
  const mode = options?.recursive ? 0 : statSync(path).mode ?? 0;
  if ((mode & 0o2000) !== 0) chmodSync(path, mode & 0o1777);
}

/** Opens the C library of Linux for a caller that has the names and the numbers of macOS. */
function dlopenLikeMacos(_path: string, symbols: Deno.ForeignLibraryInterface) {
  const renamed = symbols.errno ? { ...symbols, errno: { ...symbols.errno, name: "__errno_location" } } : symbols;
  const library = dlopen("libc.so.6", renamed);
  // Each function is called only if the caller has asked for it.
  const linux = library.symbols as Record<string, CallableFunction>;
  const [FIOCLEX, RLIMIT_NOFILE, SIGUSR1] = [0x5451n, 7, 10];
  const replacements = {
    memfd_create: null,
    unshare: null,
    posix_spawnp: () => {
      throw new Error("on macOS, posix_spawnp hands an empty file to a shell");
    },
    ioctl: (descriptor: number) => linux.ioctl(descriptor, FIOCLEX),
    ioctlWithInt: (descriptor: number, request: bigint, ...value: unknown[]) =>
      linux.ioctlWithInt(descriptor, LINUX_REQUESTS.get(request), ...value),
    getrlimit: (_resource: number, limits: BigUint64Array) => linux.getrlimit(RLIMIT_NOFILE, limits),
    setrlimit: (_resource: number, limits: BigUint64Array) => linux.setrlimit(RLIMIT_NOFILE, limits),
    signal: (_signal: number, action: bigint) => linux.signal(SIGUSR1, action),
    // POSIX_SPAWN_SETSID is 0x400 there, and 0x80 here.
    posix_spawnattr_setflags: (attributes: Uint8Array, flags: number) =>
      linux.posix_spawnattr_setflags(attributes, flags & 0xf | flags >> 3 & 0x80),
  };
  return { symbols: { ...linux, ...replacements }, close: () => library.close() };
}

/** The size of a pipe is the number of its unread bytes, and 0 once its reader has closed it. */
function fstatLikeMacos(descriptor: number): fs.Stats {
  const stats = fstatSync(descriptor);
  if (!stats.isFIFO()) return stats;
  const [FIONREAD, unread] = [0x541bn, new Int32Array(1)];
  libc ??= dlopen("libc.so.6", PIPE_SYMBOLS).symbols;
  if (libc.poll(Int32Array.of(descriptor, 0), 1n, 0) === 0) libc.ioctl(descriptor, FIONREAD, unread);
  return Object.assign(stats, { size: unread[0] });
}

/** A preload does not reach a worker, so the worker imports this module first. */
globalThis.Worker = class extends Worker {
  constructor(module: string | URL, options?: WorkerOptions) {
    const imports = [import.meta.url, module].map((url) => `import ${JSON.stringify(url)};`);
    super(`data:text/javascript,${encodeURIComponent(imports.join(""))}`, options);
  }
};

// Packages choose their native libraries by this.
Object.defineProperty(process, "platform", { value: "linux" });

Object.assign(fs, { fstatSync: fstatLikeMacos });

Object.assign(Deno, {
  build: { ...Deno.build, os: "darwin" },
  dlopen: dlopenLikeMacos,
  mkdirSync: mkdirLikeMacos,
  watchFs: watchLikeMacos,
});
