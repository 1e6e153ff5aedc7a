/**
 * A directory as the old bus of a move.
 *
 * Its fence has two parts. `DIR/moved-to` stops each process that opens the index or the ledger. A plain publisher and
 * a script open neither, but need `tmp/`. So a file with the same sentence takes the place of that directory.
 *
 * @module
 */
import { ignoreNotFound, lstatIfExists } from "../../platform/files/paths.ts";
import { PinnedPath } from "../../platform/files/pinned_path.ts";
import { hasModeBit, inheritPermissions, probeUserId, writeFileAtomically } from "../../platform/files/writer.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import type { FileInfo } from "../../platform/runtime/system.ts";
import { Sqlite } from "../../platform/sqlite/sqlite.ts";
import { isEventName } from "../store/event_name.ts";
import { LEDGER_SCHEMA } from "../store/ledger.ts";
import { awaitUnused, lockAgainstMoves } from "../store/move/exclusion.ts";
import { FENCE_FILE, formatFence, readFence } from "../store/move/fence.ts";
import type { MoveOrigin } from "../store/move/move.ts";
import type { SourceStore } from "../store/move/source.ts";
import { Producers } from "../store/producers.ts";
import { SESSION_SCHEMA } from "../store/session_tables.ts";
import { JOB_SCHEMA } from "../store/work/job_tables.ts";
import { isDatabaseUnused } from "./database_file.ts";
import { readOrCreateIdentity } from "./identity.ts";
import { SHARED_INDEX_FILE } from "./index/database.ts";
import type { EventIndex } from "./index/event_index.ts";
import { type ListingOptions, refreshIndex } from "./index/listing.ts";
import { createMemoryIndex, openSharedIndex } from "./index/open.ts";
import { checkSubdirectory, ensureSubdirectory } from "./layout.ts";
import { StagedEvents } from "./publish/staged_events.ts";
import { DATABASE_FILE, SharedDatabase } from "./work/database.ts";

/** The files in which macOS keeps the view of a folder, and the attributes of a file. */
const MACOS_METADATA = /^\.(?:DS_Store$|_)/;

/** One directory, for the time of its move. Its methods throw the errors of SQLite and of the system. */
export class DirectoryOrigin implements MoveOrigin {
  readonly name: string;
  readonly identity: string;
  readonly movedTo: string | undefined;
  readonly #bus: PinnedPath;
  readonly #onProgress: ListingOptions["onProgress"];
  readonly #isRoot: boolean;
  readonly #moveLock: Disposable;

  constructor(path: string, onProgress?: ListingOptions["onProgress"]) {
    const bus = this.#bus = new PinnedPath(path);
    this.name = path;
    this.#onProgress = onProgress;
    checkSubdirectory(bus.path, "events");
    // A user who cannot write the fence must fail before the new bus is claimed.
    this.#isRoot = probeUserId(bus.path) === 0;
    using resources = new DisposableStack();
    resources.use(lockAgainstMoves(path, bus.path, this.#databasePaths));
    this.identity = readOrCreateIdentity(bus);
    this.movedTo = readFence(bus.path);
    this.#moveLock = resources.move();
  }

  async open(): Promise<SourceStore> {
    await this.#awaitUnused();
    await using resources = new AsyncDisposableStack();
    const database = resources.use(new SharedDatabase(this.#bus, { purpose: "move" }));
    await this.#finishStagedEvents(database);
    const sql = (await database.open())?.sql ?? resources.adopt(createEmptyLedger(), (sql) => sql.close());
    const index = resources.adopt(await this.#openIndex(), ({ database }) => database.close());
    await refreshIndex(index, { onProgress: this.#onProgress });
    const check = this.#isRoot ? createOwnerCheck(this.#bus.path) : undefined;
    const held = resources.move();
    return {
      table: index,
      sql,
      load({ id }) {
        const event = index.files.read(id, undefined, check);
        return typeof event === "string" ? undefined : event;
      },
      listProducers: () => new Producers(sql).list(),
      listForeignFiles: () =>
        Deno.readDirSync(`${this.#bus.path}/events`)
          .filter(({ name }) => !MACOS_METADATA.test(name))
          // WORKAROUND(Deno 2.9.6): Deno replaces invalid UTF-8 in a name.
          .filter(({ name, isDirectory }) =>
            isDirectory || !isEventName(name) || (name.includes("\ufffd") && !index.has(name))
          )
          .map(({ name }) => `${this.name}/events/${name}`),
      [Symbol.asyncDispose]: () => held.disposeAsync(),
    };
  }

  async fence(address: string): Promise<void> {
    const { path } = this.#bus;
    const permissions = inheritPermissions(Deno.statSync(path), "file");
    const writeFence = (name: string, disposition: "create" | "replace") =>
      writeFileAtomically(`${path}/${name}`, formatFence(address), permissions, disposition).close();
    if (this.movedTo === undefined) writeFence(FENCE_FILE, "create");
    await this.#awaitUnused();
    {
      await using database = new SharedDatabase(this.#bus, { purpose: "move" });
      await this.#finishStagedEvents(database);
    }
    // No file that is left in `tmp/` has been acknowledged, and its publisher now gets an error.
    while (!lstatIfExists(`${path}/tmp`)?.isFile) {
      const oldPath = `${path}/tmp-${crypto.randomUUID().slice(0, 8)}`;
      ignoreNotFound(() => Deno.renameSync(`${path}/tmp`, oldPath));
      try {
        writeFence("tmp", "replace");
      } catch (error) {
        // A publisher has created the directory again.
        if (!(error instanceof Deno.errors.IsADirectory)) throw error;
      } finally {
        // A directory with files stays, since another program may have used it, too.
        tryOrUndefined(() => Deno.removeSync(oldPath));
      }
    }
  }

  unfence(): void {
    const { path } = this.#bus;
    if (lstatIfExists(`${path}/tmp`)?.isFile) Deno.removeSync(`${path}/tmp`);
    Deno.removeSync(`${path}/${FENCE_FILE}`);
    // A script that publishes does not create it.
    ensureSubdirectory(path, "tmp");
  }

  get #databasePaths(): string[] {
    return [`${this.#bus.path}/index/${SHARED_INDEX_FILE}`, `${this.#bus.path}/work/${DATABASE_FILE}`];
  }

  #awaitUnused(): Promise<void> {
    return awaitUnused({ name: this.name, paths: this.#databasePaths, isUnused: isDatabaseUnused });
  }

  /** Publishes the files in `tmp/` that the ledger has accepted. Otherwise their keys would stand for no event. */
  async #finishStagedEvents(database: SharedDatabase): Promise<void> {
    if (!lstatIfExists(`${this.#bus.path}/tmp`)?.isDirectory) return;
    const staged = new StagedEvents(database);
    await staged.finish();
    staged.checkFinished();
  }

  /** Opens the index that the positions of subscribers refer to. A network file system has none. */
  async #openIndex(): Promise<EventIndex> {
    const index = await openSharedIndex(this.#bus);
    if (index !== undefined) return index;
    if (lstatIfExists(`${this.#bus.path}/index/${SHARED_INDEX_FILE}`) === undefined) {
      return createMemoryIndex(this.#bus);
    }
    throw new Error(
      "this user cannot open its index, which has the positions of its subscribers; run this as its owner",
    );
  }

  [Symbol.dispose](): void {
    this.#moveLock[Symbol.dispose]();
  }
}

/** Returns a check that refuses each file which the owner of a bus cannot read. Root gives the new bus to that user. */
function createOwnerCheck(busPath: string): (file: FileInfo) => void {
  const { uid } = Deno.statSync(busPath);
  const { gid } = checkSubdirectory(busPath, "events");
  return (file) => {
    if (uid === 0 || file.uid === uid || hasModeBit(file, file.gid === gid ? 0o044 : 0o004)) return;
    throw new Error("the owner of the bus may not read it");
  };
}

/** Returns the tables of a directory that has never had a group, a key or a schedule. */
function createEmptyLedger(): Sqlite {
  const sql = new Sqlite(":memory:");
  sql.exec([...JOB_SCHEMA, ...SESSION_SCHEMA, ...LEDGER_SCHEMA].join(";"));
  return sql;
}
