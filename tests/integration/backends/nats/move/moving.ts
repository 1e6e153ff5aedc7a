/** Moves a directory or a SQLite bus to NATS, within the test's process. */
import { DirectoryBus } from "../../../../../lib/backends/directory/directory_bus.ts";
import { DirectoryOrigin } from "../../../../../lib/backends/directory/move_origin.ts";
import { NatsTarget } from "../../../../../lib/backends/nats/move/target.ts";
import type { NatsOptions } from "../../../../../lib/backends/nats/options.ts";
import { openDatabaseOrigin } from "../../../../../lib/backends/sqlite/move_origin.ts";
import { SqliteBus } from "../../../../../lib/backends/sqlite/sqlite_bus.ts";
import { moveBus, type MoveOptions } from "../../../../../lib/backends/store/move/move.ts";
import type { RawBus, RawSubscribeOptions } from "../../../../../lib/core/bus/bus.ts";
import { Sqlite } from "../../../../../lib/platform/sqlite/sqlite.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";
import { NatsServer } from "../nats_server.ts";

/** The bus from which a test moves. */
export class OldBus implements Disposable {
  readonly #directory = temporaryDirectory();
  readonly kind: "directory" | "database";
  readonly path: string;
  /** The losses that the last move has reported. */
  losses: string[] = [];

  constructor(kind: OldBus["kind"]) {
    this.kind = kind;
    this.path = `${this.#directory.path}/bus`;
  }

  /** Opens the bus for a function. */
  async use<Result>(use: (bus: RawBus) => Promise<Result>): Promise<Result> {
    await using bus = this.kind === "directory" ? new DirectoryBus(this.path) : new SqliteBus(this.path);
    return await use(bus);
  }

  /** Changes the tables of the jobs and the ledger, to the state that a killed process leaves. */
  execute(statement: string): void {
    const sql = new Sqlite(this.kind === "directory" ? `${this.path}/work/groups.db` : this.path);
    sql.exec(statement);
    sql.close();
  }

  /** Moves the bus, and returns the number of its events; `undefined` if it had moved before. */
  async moveTo(address: string, options: NatsOptions & Partial<MoveOptions> = {}): Promise<number | undefined> {
    using origin = this.kind === "directory"
      ? new DirectoryOrigin(this.path)
      : await openDatabaseOrigin(this.path, this.path);
    await using target = await NatsTarget.open(address, options);
    this.losses = [];
    const onLoss = (loss: string) => this.losses.push(loss);
    return await moveBus(origin, target, { force: false, onLoss, onProgress() {}, ...options });
  }

  [Symbol.dispose](): void {
    this.#directory[Symbol.dispose]();
  }
}

/** Registers a test with a server, for each of some kinds of bus. */
export function testMove(
  name: string,
  run: (old: OldBus, server: NatsServer) => Promise<void>,
  { kinds = ["database"], config }: { readonly kinds?: readonly OldBus["kind"][]; readonly config?: string } = {},
): void {
  for (const kind of kinds) {
    Deno.test(`${name}, from a ${kind}`, async () => {
      await using server = await NatsServer.start({ jetStream: true, config });
      using old = new OldBus(kind);
      await run(old, server);
    });
  }
}

/** The option of {@linkcode testMove} for both kinds of bus. */
export const FROM_BOTH = { kinds: ["directory", "database"] } as const;

/** Stored events, with the position before the first one and after each. */
export interface Reading {
  /** The payloads, and `gap` for each gap. */
  readonly texts: string[];
  readonly positions: string[];
}

/** Reads stored events. */
export async function read(bus: RawBus, filter: string, options: RawSubscribeOptions = {}): Promise<Reading> {
  const texts: string[] = [];
  const onGap = () => void texts.push("gap");
  await using events = bus.subscribe(filter, { from: "start", until: "now", resumable: true, onGap, ...options });
  await events.ready;
  const positions = [events.position];
  for await (const event of events) {
    texts.push(event.text());
    positions.push(events.position);
  }
  return { texts, positions: positions.filter((position) => position !== undefined) };
}

/** Returns the payloads and the gaps after a position or an id. */
export async function readAfter(bus: RawBus, after: string, filter = ">"): Promise<string[]> {
  return (await read(bus, filter, { from: { after } })).texts;
}
