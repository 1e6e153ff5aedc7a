/**
 * Ports for a program that cannot choose one itself, and for a server that restarts.
 *
 * No socket holds such a port before the server starts, or while it is down. So it must be one that neither the system
 * nor a test in another file hands out. Each test file claims a block below the ephemeral ports, and keeps it until the
 * file ends. The port 10,000 higher, which a server of a Redis cluster also uses, is below them too.
 */
import { hasCode } from "../../platform/runtime/errors.ts";
import { until } from "./deadline.ts";

const FIRST_PORT = 12_000;
const BLOCKS = 100;
const BLOCK_SIZE = 100;

/** The first port of this file's block. A listener on it is the lock on the block. */
let block: Promise<number> | undefined;
let portCounter = 0;

async function claimBlock(): Promise<number> {
  const { createServer } = await import("node:net");
  for (;;) {
    const port = FIRST_PORT + BLOCK_SIZE * Math.floor(Math.random() * BLOCKS);
    const error = await new Promise<Error | void>((resolve) => {
      createServer().on("error", resolve).listen(port, "127.0.0.1", resolve).unref();
    });
    if (error === undefined) return port;
    if (!hasCode(error, "EADDRINUSE")) throw error;
  }
}

/** Returns a port of 127.0.0.1 at which no program listens. Ports are allocated round-robin. */
export async function freePort(): Promise<number> {
  const firstPort = await (block ??= claimBlock());
  for (;;) {
    const port = firstPort + 1 + portCounter++ % (BLOCK_SIZE - 1);
    // A trial listener would outlive its `close()` in a child process that another test file is just starting.
    if (!await isPortListening(port)) return port;
  }
}

/**
 * Waits until a closed server has released its port. Under `deno test --parallel`, test files are threads
 * of one process. A child that another file is starting then holds a copy of each listener from `fork` to `exec`.
 */
export function awaitPortRelease(port: number): Promise<void> {
  return until(`the release of port ${port}`, async () => !await isPortListening(port));
}

/** Whether a program accepts connections at a port of 127.0.0.1. */
export async function isPortListening(port: number): Promise<boolean> {
  const { connect } = await import("node:net");
  return await new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1", () => {
      socket.destroy();
      resolve(true);
    }).on("error", () => resolve(false));
  });
}
