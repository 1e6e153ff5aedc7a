/**
 * Finds the servers of a Redis Cluster.
 *
 * @module
 */
import { hostAndPort } from "../../internal/network/address.ts";
import { type RedisAddress, withServer } from "./address.ts";
import { RedisConnection } from "./connection.ts";
import { itemsOf, type Reply, textOf } from "./resp.ts";

/**
 * Returns the servers of the cluster that a server belongs to, as `HOST:PORT`.
 *
 * @param address the server
 * @returns no servers if the server is not in a cluster, cannot be reached or refuses the command
 */
export async function clusterHosts(address: RedisAddress): Promise<readonly string[]> {
  let connection: RedisConnection | undefined;
  try {
    connection = await RedisConnection.open(address);
    // Each item has the first and the last slot, and then the servers of these slots.
    const slots = itemsOf(await connection.send(["CLUSTER", "SLOTS"]));
    return [
      ...new Set(slots.flatMap((slot) => itemsOf(slot).slice(2).map((server) => hostOf(address, itemsOf(server))))),
    ];
  } catch {
    return [];
  } finally {
    connection?.close();
  }
}

function hostOf(address: RedisAddress, [host, port]: readonly Reply[]): string {
  const server = withServer(address, `${textOf(host)}:${port}`);
  return hostAndPort(server.hostname, server.port);
}
