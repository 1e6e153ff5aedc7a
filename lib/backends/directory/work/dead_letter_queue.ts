/**
 * The dead jobs of a work group: `DIR/work/GROUP/dead/NAME`, one file for each, so that thousands of them cost the
 * workers nothing.
 *
 * @module
 */
import { isTurnOver, type Waiting, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { isOutOfFiles } from "../../../internal/errors.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { readPlainText } from "../../../internal/files/plain_file.ts";
import type { DeadJob } from "../../../work/group_store.ts";
import { parseName } from "../name.ts";
import { checkedPath, type GroupPart } from "./group_files.ts";
import { withReserve } from "./reserve.ts";

/** Maximum bytes of a file. */
const MAX_BYTES = 64 * 1024;

/**
 * The dead jobs of one group. It ignores ids that are not names of events: another user may have written any text into
 * the journal, and it could lead out of the directory.
 */
export class DeadLetterQueue {
  readonly #bus: string;
  readonly #part: GroupPart;

  /**
   * @param bus the directory of the bus
   * @param group the directory of the group
   */
  constructor(bus: string, group: GroupPart) {
    this.#bus = bus;
    this.#part = `${group}/dead`;
  }

  /** Stores a job, in place of an earlier file of it. */
  add({ id, failures, reason, since }: DeadJob): void {
    if (parseName(id) === undefined) return;
    const text = `${JSON.stringify({ failures, since, reason })}\n`;
    withReserve(this.#bus, text.length, () => {
      this.remove(id);
      Deno.writeTextFileSync(`${this.#directory}/${id}`, text, { createNew: true });
    });
  }

  /** Removes a job. */
  remove(id: string): void {
    if (parseName(id) === undefined) return;
    unlessMissing(() => Deno.removeSync(`${this.#directory}/${id}`));
  }

  /** Whether there is a job with this id. */
  has(id: string): boolean {
    const path = `${this.#bus}/${this.#part}/${id}`;
    return parseName(id) !== undefined && unlessMissing(() => Deno.lstatSync(path)) !== undefined;
  }

  /**
   * Returns the ids of all jobs, while other work has its turns.
   *
   * @param waiting is called with each promise that is not work of this process
   */
  async ids(waiting: Waiting = (promise) => promise): Promise<string[]> {
    const ids: string[] = [];
    const entries = Deno.readDir(this.#directory)[Symbol.asyncIterator]();
    for (let next = await waiting(entries.next()); !next.done; next = await entries.next()) {
      if (isTurnOver()) await waiting(yieldToEventLoop());
      if (parseName(next.value.name) !== undefined) ids.push(next.value.name);
    }
    return ids;
  }

  /** Returns all jobs. Reads each file only when the caller asks for the job. */
  async *all(): AsyncGenerator<DeadJob, undefined> {
    const directory = this.#directory;
    for (const id of await this.ids()) {
      const job = unlessMissing(() => readJob(directory, id));
      if (job !== undefined) yield job;
    }
  }

  get #directory(): string {
    return checkedPath(this.#bus, this.#part);
  }
}

function readJob(directory: string, id: string): DeadJob {
  const { mtime } = Deno.lstatSync(`${directory}/${id}`);
  let record: Partial<DeadJob> = {};
  try {
    record = JSON.parse(readPlainText(`${directory}/${id}`, MAX_BYTES));
  } catch (error) {
    if (error instanceof Deno.errors.NotFound || isOutOfFiles(error)) throw error;
    // A power cut may have emptied the file. The job is still dead.
  }
  const { failures = 0, since = mtime?.getTime() ?? 0, reason = "" } = record;
  return { id, failures, since, reason };
}
