/**
 * The checks of `ollie doctor` for Redis: the settings that decide whether an acknowledged event can be lost.
 *
 * @see https://redis.io/docs/latest/operate/oss_and_stack/management/persistence/
 * @see https://redis.io/docs/latest/operate/oss_and_stack/management/replication/
 * @module
 */
import { findAddressTemplate, parseRedisAddress } from "../../../backends/redis/address.ts";
import { isErrorReply } from "../../../backends/redis/errors.ts";
import type { RedisOptions } from "../../../backends/redis/options.ts";
import { type RedisConnection, RedisServer } from "../../../backends/redis/redis_server.ts";
import { type Reply, replyToArray, replyToText } from "../../../backends/redis/reply.ts";
import { Topology } from "../../../backends/redis/topology.ts";
import { type Finding, note, ok, problem } from "./finding.ts";

/** The settings that `INFO` does not report. */
const CONFIG_NAMES = ["appendfsync", "no-appendfsync-on-rewrite", "save"];

/** Time since a replica's last report from which it lags, in seconds. It reports each second. */
const LAG_THRESHOLD_SECONDS = 3;

/** The fields of `INFO` and the values of `CONFIG GET`, as far as this user may read them. */
type Settings = Readonly<Partial<Record<string, string>>>;

/**
 * Checks the server that has the stream of a bus.
 *
 * @throws {BusError} If the server cannot be reached.
 */
export async function checkStorage(address: string, { ca }: RedisOptions): Promise<readonly Finding[]> {
  const parsed = parseRedisAddress(address);
  if (parsed.key === undefined) {
    return [note("storage", "channels keep no events", `name a stream, as in ${findAddressTemplate(parsed)}`)];
  }
  const server = new RedisServer(new Topology(parsed, ca));
  try {
    const settings = await server.request(readSettings);
    if (settings.aof_enabled === undefined) {
      return [note("storage", "the server does not report its settings", "give this user the right +info")];
    }
    return [checkPersistence(settings), checkEviction(settings), ...checkReplicas(settings)];
  } finally {
    server.close();
  }
}

async function readSettings(connection: RedisConnection): Promise<Settings> {
  // An ACL may forbid a command, and hosted servers often lack CONFIG.
  const query = (...command: string[]): Promise<Reply> =>
    connection.send(command).catch((error) => isErrorReply(error, /^(NOPERM|ERR)/) ? null : Promise.reject(error));
  const settings: Record<string, string> = {};
  for (const [, name, value] of replyToText(await query("INFO")).matchAll(/^(\w+):(.*)$/gm)) settings[name] = value;
  const config = replyToArray(await query("CONFIG", "GET", ...CONFIG_NAMES)).map(replyToText);
  for (let index = 0; index < config.length; index += 2) settings[config[index]] = config[index + 1];
  return settings;
}

function checkPersistence(settings: Settings): Finding {
  const { aof_enabled, appendfsync, save } = settings;
  if (aof_enabled === "0") {
    const loss = save === "" ? "a restart loses all events" : "a crash loses the events since the last snapshot";
    return note("storage", `with appendonly no, ${loss}`, "set appendonly yes and appendfsync always");
  }
  if (appendfsync === undefined) {
    return note("storage", "appendonly is yes, but appendfsync cannot be read", "give this user the right +config|get");
  }
  if (appendfsync !== "always") {
    const period = appendfsync === "everysec" ? "two seconds" : "half minute";
    const observation = `with appendfsync ${appendfsync}, a power cut can lose the events of the last ${period}`;
    return note("storage", observation, "set appendfsync always");
  }
  return settings["no-appendfsync-on-rewrite"] === "yes"
    ? note("storage", "a power cut during a rewrite of the log can lose events", "set no-appendfsync-on-rewrite no")
    : ok("storage", "the server syncs each event before it acknowledges it");
}

function checkEviction({ maxmemory, maxmemory_policy: policy }: Settings): Finding {
  if (maxmemory === "0" || policy === "noeviction") return ok("eviction", "the server evicts no keys");
  const remedy = "set maxmemory-policy noeviction";
  if (policy === undefined) return note("eviction", "the server does not report its policy", remedy);
  return policy.startsWith("volatile-")
    ? note("eviction", `with ${policy}, a full server can store a retried event twice`, remedy)
    : problem("eviction", `with ${policy}, a full server can remove the whole stream`, remedy);
}

function checkReplicas(settings: Settings): Finding[] {
  const count = Number(settings.connected_slaves ?? 0);
  if (count === 0) {
    return [
      note("replicas", "no replica is connected, so the bus is down if this server fails", "add one for a failover"),
    ];
  }
  const replicas = Array.from({ length: count }, (_, index) => checkReplica(settings[`slave${index}`] ?? ""));
  // INFO has this field only while min-replicas-to-write is in effect.
  const failover = settings.min_slaves_good_slaves === undefined
    ? note(
      "failover",
      "a primary server that is cut off keeps acknowledging events, and a failover loses them all",
      "set min-replicas-to-write 1 and min-replicas-max-lag 2",
    )
    : note(
      "failover",
      "a failover can still lose the events that were acknowledged within min-replicas-max-lag",
      "if none may be lost, use NATS with three replicas",
    );
  return [...replicas, failover];
}

/** @param fields the replica's line in `INFO`, such as `ip=10.0.0.2,port=6379,state=online,offset=14,lag=0` */
function checkReplica(fields: string): Finding {
  const { ip, port, state, lag }: Settings = Object.fromEntries(fields.split(",").map((field) => field.split("=")));
  const replica = `the replica at port ${port} of ${ip}`;
  if (state !== "online") return note("replicas", `${replica} is still copying the data`, "wait, or check its log");
  return Number(lag) < LAG_THRESHOLD_SECONDS
    ? ok("replicas", `${replica} is online`)
    : note("replicas", `${replica} has not answered for ${lag} s`, "check that server and its network");
}
