/**
 * The work groups of a bus at a 9P server: commands for its file `groups`.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import type { GroupStatus, JobDetails, JobState, JobStatus, WorkGroups } from "../../bus/work.ts";
import { concatenated } from "../../internal/bytes.ts";
import type { NinepClient, OpenFor, RemoteFile } from "./client.ts";
import { NinepError, refusal } from "../protocol/error.ts";
import type { NinepConnection } from "./connections.ts";
import { payloadOf } from "./record.ts";
import { ask } from "./subscription.ts";

/** Number of ids in one command. A message has room for them: an id has some hundred bytes. */
const MAX_IDS = 500;
/** Maximum bytes of a job, or of the result of a command. */
const MAX_CONTENT_BYTES = 256 * 1024 * 1024;

/** Runs an action that can be repeated, on one connection after another until it succeeds. */
export type Retried = <Result>(action: (connection: NinepConnection) => Promise<Result>) => Promise<Result>;

/** The groups of one server. */
export class NinepGroups implements WorkGroups {
  readonly #address: string;
  readonly #retried: Retried;

  /**
   * @param address the server, for errors
   * @param retried connects, and runs a command
   */
  constructor(address: string, retried: Retried) {
    this.#address = address;
    this.#retried = retried;
  }

  list(): Promise<readonly GroupStatus[]> {
    return this.#run<GroupStatus>("list", []);
  }

  jobs(group: string, states: readonly JobState[] = []): Promise<readonly JobStatus[]> {
    return this.#run<JobStatus>("jobs", [group, ...states]);
  }

  async job(group: string, id: string): Promise<JobDetails | undefined> {
    return (await this.#run<JobDetails>("job", [group, id])).at(0);
  }

  async payload(group: string, id: string): Promise<Uint8Array | undefined> {
    const found = (await this.#run<{ readonly payload_base64: string }>("payload", [group, id])).at(0);
    return found && payloadOf(found.payload_base64, this.#address);
  }

  cancel(group: string, ids: readonly string[]): Promise<number> {
    return this.#change("cancel", group, ids);
  }

  async pause(group: string): Promise<void> {
    await this.#run("pause", [group]);
  }

  async resume(group: string): Promise<void> {
    await this.#run("resume", [group]);
  }

  retry(group: string, ids?: readonly string[]): Promise<number> {
    return this.#change("retry", group, ids);
  }

  drop(group: string, ids?: readonly string[]): Promise<number> {
    return this.#change("drop", group, ids);
  }

  async delete(group: string): Promise<void> {
    await this.#run("delete", [group]);
  }

  /** Changes some jobs, and returns their number. `undefined` stands for all dead jobs, and an empty list for none. */
  async #change(command: string, group: string, ids: readonly string[] | undefined): Promise<number> {
    let count = 0;
    for (let done = 0; done === 0 || done < (ids?.length ?? 0); done += MAX_IDS) {
      const some = ids?.slice(done, done + MAX_IDS) ?? [];
      if (ids !== undefined && some.length === 0) break;
      const [{ jobs }] = await this.#run<{ readonly jobs: number }>(command, [group, ...some]);
      count += jobs;
    }
    return count;
  }

  async #run<Line>(command: string, words: readonly string[]): Promise<readonly Line[]> {
    const request = [command, ...words.map((word) => JSON.stringify(word))].join(" ");
    const text = await this.#retried(async ({ client }) => {
      await using file = await openGroupFile(client, "groups", "readwrite", this.#address);
      await ask(file, request);
      return new TextDecoder().decode(await contentOf(file, ({ length }) => length === 0));
    });
    try {
      // The server writes the same type that this bus returns.
      return text.split("\n").slice(0, -1).map((line): Line => JSON.parse(line));
    } catch (error) {
      throw new BusError(`${this.#address} sent a line that is not JSON: it is not a bus of Ollie`, { cause: error });
    }
  }
}

/**
 * Opens one of the files of work groups.
 *
 * @throws {BusError} If the server has no such files.
 */
export async function openGroupFile(
  client: NinepClient,
  path: string,
  mode: OpenFor,
  address: string,
): Promise<RemoteFile> {
  try {
    return await client.open(path, mode);
  } catch (error) {
    if (!(error instanceof NinepError) || error.message !== refusal("missing").message) throw error;
    throw new BusError(`${address} has no work groups: it may be a server of an older version`, { cause: error });
  }
}

/**
 * Reads one of these files from its start.
 *
 * @param file the file
 * @param isWhole whether a piece is the last one
 * @throws {BusError} If the content does not end.
 */
export async function contentOf(file: RemoteFile, isWhole: (piece: Uint8Array) => boolean): Promise<Uint8Array> {
  const pieces: Uint8Array[] = [];
  for (let bytes = 0; bytes <= MAX_CONTENT_BYTES;) {
    const piece = await file.read({ offset: BigInt(bytes) });
    pieces.push(piece);
    if (isWhole(piece)) return concatenated(pieces);
    bytes += piece.length;
  }
  throw new BusError(`the server sent more than ${MAX_CONTENT_BYTES} bytes in one answer: it is not a bus of Ollie`);
}
