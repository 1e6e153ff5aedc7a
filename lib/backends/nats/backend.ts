/**
 * Describes the NATS backend, for `lib/backends/registry.ts`.
 *
 * @module
 */
import type { Backend } from "../../core/bus/backend.ts";
import { CA_OPTION } from "../../core/bus/ca_option.ts";
import { createUnregisteredDriver, type Driver } from "../../core/bus/driver.ts";
import type { NatsOptions } from "./options.ts";

/** Importing `@ollie/ollie/nats` registers it. */
export const driver: Driver<NatsOptions> = createUnregisteredDriver("nats");

/** NATS as a bus. */
export const nats: Backend<NatsOptions> = {
  name: "nats",
  summary: "a NATS server or cluster",
  addresses: ["nats://HOST:PORT/PREFIX", "tls://HOST:PORT/PREFIX"],
  pattern: /^(nats|tls):/i,
  description:
    `A topic is a subject below PREFIX. With several HOSTs, separated by commas, ollie uses any that answers. USER:PASSWORD@ may
stand before the first. tls:// refuses a server that does not speak TLS.

NATS keeps events only in a JetStream stream. ollie uses the stream that stores PREFIX.>. Without one, only new events
can be read.

Where ollie link copies from NATS to NATS, --stream, --create-stream and --nats-creds are for TO, and --from-stream and
--from-creds for FROM.`,
  runsOn: "Deno",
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
      help: "create the stream on N nodes, and refuse one on fewer (default: 3 for a new one in a cluster)",
    },
    credentials: {
      flag: "nats-creds",
      value: "FILE",
      help: "show the credentials in FILE to the server (default: $NATS_CREDS)",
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
