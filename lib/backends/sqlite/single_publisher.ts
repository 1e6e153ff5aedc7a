/**
 * Publishes to a database for a program that then exits. It loads neither subscriptions nor workers, nor Node's timers.
 *
 * @module
 */
import { DatabaseSync } from "node:sqlite";
import type { Published, Publisher } from "../../core/bus/bus.ts";
import { normalizePublishOptions } from "../../core/bus/publish/options.ts";
import { validatePayload } from "../../core/event/payload.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { provideSqlite } from "../../platform/sqlite/sqlite.ts";
import { disableWriterThread } from "../store/writer_handle.ts";
import type { Batch } from "./batch.ts";
import { Connection } from "./connection.ts";
import { toBusError } from "./files.ts";

/** Returns a publisher that opens the file for each event. The topic must be valid, and the event must not recur. */
export function createSinglePublisher(path: string, sync: boolean): Publisher {
  provideSqlite({ DatabaseSync });
  disableWriterThread();
  const fail = (action: string) => (error: unknown) => Promise.reject(toBusError(`${action} sqlite:${path}`, error));
  return {
    async publish(topic, payload, rawOptions = {}) {
      const options = normalizePublishOptions(topic, rawOptions);
      const event = { topic, payload: validatePayload(topic, payload), headers: options.headers, via: options.via };
      const args: Parameters<Batch["publish"]> = [event, options];
      await using connection = await Connection.open(path, "bus").catch(fail("open"));
      const [outcome] = await connection.commit("publish", { commands: [["publish", ...args]], sync }).catch(
        fail("publish to"),
      );
      if ("refusal" in outcome) throw new BusError(outcome.refusal.code, outcome.refusal.message);
      // The outcome of a command has no type.
      return outcome.result as Published;
    },
    close: () => Promise.resolve(),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}
