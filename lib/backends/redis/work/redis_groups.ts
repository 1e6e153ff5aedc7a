/**
 * The work groups of a Redis stream.
 *
 * @module
 */
import type { GroupStatus, Jobs, JobState, JobStatus, WorkGroups, WorkOptions } from "../../../bus/work.ts";
import { StoredGroups } from "../../../work/groups.ts";
import { WorkGroup } from "../../../work/work_group.ts";
import { itemsOf, textOf } from "../resp.ts";
import { jobName } from "./event_feed.ts";
import { deadKeyOf } from "./journal.ts";
import { type GroupBus, RedisGroupStore } from "./redis_group_store.ts";

/** The groups of one bus, as one process uses them. */
export class RedisGroups implements WorkGroups {
  readonly #bus: GroupBus;
  readonly #groups = new Map<string, WorkGroup>();

  /** @param bus the bus */
  constructor(bus: GroupBus) {
    this.#bus = bus;
  }

  /** Adds a worker to a group, which is created if it is missing. */
  work(name: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    const group = this.#groups.get(name) ?? this.#begin(name);
    return group.join(filters, { worker: `process ${Deno.pid}`, ...options });
  }

  async names(): Promise<readonly string[]> {
    return await (await this.#stored()).names();
  }

  async list(): Promise<readonly GroupStatus[]> {
    return await (await this.#stored()).list();
  }

  async jobs(group: string, states?: readonly JobState[]): Promise<readonly JobStatus[]> {
    return await (await this.#stored()).jobs(group, states);
  }

  async retry(group: string, ids?: readonly string[]): Promise<number> {
    const stored = await this.#stored();
    return await stored.retry(group, await namesOf(stored, group, ids));
  }

  async drop(group: string, ids?: readonly string[]): Promise<number> {
    const stored = await this.#stored();
    return await stored.drop(group, await namesOf(stored, group, ids));
  }

  async delete(group: string): Promise<void> {
    await (await this.#stored()).delete(group);
  }

  /** Cancels all workers. */
  async close(): Promise<void> {
    await Promise.all(Array.from(this.#groups.values(), (group) => group.close()));
  }

  #begin(name: string): WorkGroup {
    const store = new RedisGroupStore(this.#bus, name, {
      changed: () => group.look(),
      failed: (error) => group.fail(error),
    });
    const group = new WorkGroup(name, store, () => this.#groups.delete(name));
    this.#groups.set(name, group);
    return group;
  }

  /** Returns the groups that exist now. */
  async #stored(): Promise<StoredGroups> {
    const { server, keys } = this.#bus;
    await this.#bus.connect();
    const names = itemsOf(await server.request((connection) => connection.send(["SMEMBERS", keys.groups]))).map(textOf)
      .sort();
    return new StoredGroups({
      names: () => names,
      has: (name) => names.includes(name),
      open: async (name) => {
        const store = new RedisGroupStore(this.#bus, name);
        await store.load();
        return store;
      },
      remove: async (name) => {
        const key = keys.group(name);
        await server.request((connection) => {
          return Promise.all([
            connection.send(["DEL", key, deadKeyOf(key)]),
            connection.send(["SREM", keys.groups, name]),
          ]);
        });
      },
    });
  }
}

/** Returns the names under which a group knows jobs. */
async function namesOf(
  groups: WorkGroups,
  group: string,
  ids: readonly string[] | undefined,
): Promise<readonly string[] | undefined> {
  if (ids === undefined) return undefined;
  const wanted = new Set(ids);
  return (await groups.jobs(group)).filter(({ id }) => wanted.has(id)).map(jobName);
}
