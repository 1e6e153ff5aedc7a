/**
 * The work groups of a directory: `DIR/work/`, one directory for each.
 *
 * @module
 */
import { BusError } from "../../../bus/errors.ts";
import { isGroupName, type Jobs, type WorkOptions } from "../../../bus/work.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { reasonOf } from "../../../internal/errors.ts";
import type { GroupDirectory } from "../../../work/groups.ts";
import { WorkGroup } from "../../../work/work_group.ts";
import { checkPart } from "../layout.ts";
import { DirectoryGroupStore, type GroupBus } from "./directory_group_store.ts";
import { checkedPath } from "./group_files.ts";

/**
 * Maximum number of groups with workers of this process. Each takes five file descriptors, and the clients of a server
 * could take all of them.
 */
const MAX_GROUPS = 500;

/** The groups of one bus, as one process uses them. */
export class DirectoryGroups implements GroupDirectory {
  readonly #bus: GroupBus;
  readonly #groups = new Map<string, { readonly store: DirectoryGroupStore; readonly group: WorkGroup }>();

  /** @param bus the bus */
  constructor(bus: GroupBus) {
    this.#bus = bus;
  }

  /** Adds a worker to a group, which is created if it is missing. */
  work(name: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    const { store, group } = this.#groups.get(name) ?? this.#begin(name);
    if (options.sync) store.sync();
    return group.join(filters, { worker: `process ${Deno.pid}`, ...options });
  }

  names(): readonly string[] {
    const { path } = this.#bus;
    return this.#attempt("list the work groups", () => {
      if (unlessMissing(() => checkPart(path, "work")) === undefined) return [];
      const groups = [...Deno.readDirSync(`${path}/work`)].filter((entry) => entry.isDirectory);
      return groups.map(({ name }) => name).filter(isGroupName).sort();
    });
  }

  has(name: string): boolean {
    return isGroupName(name) &&
      unlessMissing(() => Deno.lstatSync(`${this.#bus.path}/work/${name}`))?.isDirectory === true;
  }

  // deno-lint-ignore require-await -- so that an error becomes a rejection
  async open(name: string): Promise<DirectoryGroupStore> {
    return this.#attempt(`open the group ${name}`, () => new DirectoryGroupStore(this.#bus, name));
  }

  async remove(name: string): Promise<void> {
    const path = checkedPath(this.#bus.path, `work/${name}`);
    // This name is not that of a group. So no worker can join while the files are being removed.
    const removed = `${path}.${crypto.randomUUID()}`;
    await Deno.rename(path, removed);
    await Deno.remove(removed, { recursive: true });
  }

  /** Cancels all workers. */
  async close(): Promise<void> {
    await Promise.all(Array.from(this.#groups.values(), ({ group }) => group.close()));
  }

  #begin(name: string): { readonly store: DirectoryGroupStore; readonly group: WorkGroup } {
    if (this.#groups.size >= MAX_GROUPS) {
      throw new BusError(
        `cannot work on the group ${name} in ${this.#bus.path}: this process has workers in ${MAX_GROUPS} groups, ` +
          "the maximum; end those of another group first",
      );
    }
    return this.#attempt(`work on the group ${name}`, () => {
      const store = new DirectoryGroupStore(this.#bus, name);
      const group = new WorkGroup(name, store, () => this.#groups.delete(name));
      try {
        store.begin(() => group.look());
      } catch (error) {
        store.close();
        throw error;
      }
      const begun = { store, group };
      this.#groups.set(name, begun);
      return begun;
    });
  }

  /** Uses the files of the groups. Throws a {@linkcode BusError} if that fails. */
  #attempt<Result>(action: string, use: () => Result): Result {
    try {
      return use();
    } catch (error) {
      const { path } = this.#bus;
      throw new BusError(`cannot ${action} in ${path}: ${reasonOf(error, path)}`, { cause: error });
    }
  }
}
