/** Starts one process that serves a bus over all four protocols. */
import { type Running, startListening } from "./ollie.ts";

/** A hub with all its interfaces. */
export interface Servers extends AsyncDisposable {
  readonly running: Running;
  /** `http://HOST:PORT` of the hub. */
  readonly hub: string;
  /** `tcp:HOST:PORT` of 9P. */
  readonly ninep: string;
  /** `mqtt://HOST:PORT`. */
  readonly mqtt: string;
  /** `http://HOST:PORT` of ntfy. */
  readonly ntfy: string;
}

/** Starts `ollie hub` with these further arguments. */
export async function startServers(...args: string[]): Promise<Servers> {
  const listeners = ["-l", "0", "--9p", "0", "--mqtt", "0", "--ntfy", "0"];
  const { running, address: hub } = await startListening("hub", [...listeners, ...args]);
  const [ninep, mqtt, ntfy] = [await running.listening(), await running.listening(), await running.listening()];
  return { running, hub, ninep, mqtt, ntfy, [Symbol.asyncDispose]: () => running[Symbol.asyncDispose]() };
}

/** Returns the port of one of these addresses. */
export function parsePort(address: string): number {
  return Number(/:(\d+)\/?$/.exec(address)?.[1]);
}
