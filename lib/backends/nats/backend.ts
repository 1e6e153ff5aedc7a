/**
 * Describes the NATS backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import { CA_OPTION } from "../../core/bus/ca_option.ts";
import { createUnregisteredDriver, type Driver } from "../../core/bus/driver.ts";
import type { UpkeepOptions } from "../../core/bus/upkeep.ts";
import type { NatsOptions } from "./options.ts";

/** The driver of NATS, which an import of `@ollie/ollie/nats` registers. */
export const driver: Driver<NatsOptions & UpkeepOptions> = createUnregisteredDriver("nats");

/** NATS as a bus. */
export const nats: Backend<NatsOptions> = {
  name: "nats",
  summary: "a NATS server or cluster",
  addresses: ["nats://HOST:PORT/PREFIX", "tls://HOST:PORT/PREFIX"],
  pattern: /^(nats|tls):/i,
  description: `Each topic is a NATS subject below PREFIX; chat:lobby is PREFIX.chat:.:.lobby. For a cluster, list
several HOSTs with commas, and ollie uses any that answers. To log in, write USER:PASSWORD@ before the first HOST.
tls:// requires TLS.

NATS stores events only in a JetStream stream, and ollie uses the stream that stores PREFIX.>. Without such a stream,
subscribers receive only new events.

When ollie link copies from NATS to NATS, --stream, --create-stream and --nats-creds apply to TO. For FROM, use
--from-stream and --from-creds.`,
  runsOn: "servers",
  isShared: true,
  options: {
    stream: {
      flag: "stream",
      value: "NAME",
      help: "require this JetStream stream (default: the one that stores PREFIX.>)",
      fromFlag: "from-stream",
    },
    createStream: { flag: "create-stream", help: "create the stream if it is missing (default name: PREFIX)" },
    replicas: {
      flag: "replicas",
      value: "N",
      help: "create the stream with N replicas (default: 3 in a cluster), and refuse an existing one with fewer",
    },
    credentials: {
      flag: "nats-creds",
      value: "FILE",
      help: "authenticate with the credentials in FILE (default: $NATS_CREDS)",
      variable: "NATS_CREDS",
      fromFlag: "from-creds",
    },
    ca: CA_OPTION,
  },
  examples: [
    ["ollie sub -m nats://127.0.0.1/app", "print new events"],
    [
      "ollie pub --create-stream -d red nats://127.0.0.1/app color",
      "publish an event that a stream keeps",
    ],
    ["ollie events nats://127.0.0.1/app", "print the events of that stream"],
  ],
  async access(address) {
    const { parseNatsAddress } = await import("./address.ts");
    return { hosts: parseNatsAddress(address).servers, discoversHosts: true };
  },
  open: async (address, options) => await driver.open(address, options),
};
