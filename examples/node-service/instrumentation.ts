/**
 * Starts the workers in Next.js. `next start` calls `register` once, and `next build` never.
 *
 * Copy this file, next.config.ts, app/, shop.ts and bus.ts into an app that runs on a server with a disk. Set
 * `allowImportingTsExtensions` in its tsconfig.json. Under `next dev`, the workers get new code with the next request
 * to a route that imports bus.ts.
 *
 * At a signal, Next.js exits without waiting for jobs, so their attempts count as failures. With
 * `NEXT_MANUAL_SIG_HANDLE=true next start`, `stop` waits for the jobs instead, but not for open requests.
 */
export async function register() {
  if (process.env.NEXT_RUNTIME === "nodejs") {
    const { bus, restartWorkers } = await import("./bus.ts");
    restartWorkers();
    if (process.env.NEXT_MANUAL_SIG_HANDLE) {
      const stop = () => bus.close().then(() => process.exit());
      process.on("SIGINT", stop).on("SIGTERM", stop);
    }
  }
}
