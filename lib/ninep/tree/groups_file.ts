/**
 * The file `groups`: the work groups as an operator sees them. Without a request, a client reads the list of groups. It
 * can write a command and read the result.
 *
 * @module
 */
import type { Bus } from "../../bus/bus.ts";
import { safeJson } from "../../bus/event/json.ts";
import { JOB_STATES, type JobState, type WorkGroups } from "../../bus/work.ts";
import { isTurnOver, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { Semaphore } from "../../internal/async/semaphore.ts";
import { concatenated } from "../../internal/bytes.ts";
import type { MemoryBudget, MemoryOwner } from "../../internal/memory.ts";
import { textIn, toNinepError } from "../protocol/bus_error.ts";
import { Errno, NinepError } from "../protocol/error.ts";
import { textOfWord, wordsIn } from "../protocol/work_request.ts";
import { ContentReads, ReplyContent } from "./content.ts";
import type { OpenFile, ReadRequest, WriteRequest } from "./file.ts";

const NEWLINE = Uint8Array.of(10);
const COMMANDS = "list, jobs GROUP [STATE...], job GROUP ID, payload GROUP ID, cancel GROUP ID..., " +
  "retry GROUP [ID...], drop GROUP [ID...], pause GROUP, resume GROUP or delete GROUP";
/** Maximum number of words in a command. */
const MAX_WORDS = 10_000;

/**
 * Maximum number of commands of all clients that run at once. A command can take minutes, and must not delay those of
 * other clients. But each can have all jobs of a group in memory.
 */
const MAX_RUNNING = 4;

/** The commands that list something, and those that change jobs. The latter wait while the disk is full. */
const [listing, changing] = [new Semaphore(MAX_RUNNING), new Semaphore(MAX_RUNNING)];

/** For each bus, the next list of its groups. All clients that wait get the same one. */
const nextLists = new WeakMap<Bus, Promise<Uint8Array>>();

/** The commands of one fid. */
export class GroupsFile implements OpenFile, MemoryOwner {
  readonly #bus: Bus;
  readonly #memory: MemoryBudget;
  readonly #reads = new ContentReads();
  /** The result of the last command; `"dropped"` if other clients needed the memory. */
  #result: ReplyContent | "dropped" | undefined;
  #listing: Promise<void> | undefined;
  /** Resolves when the last command has ended. */
  #idle = Promise.resolve();
  #isClosed = false;

  /**
   * @param bus the bus
   * @param memory limits the bytes of all results
   */
  constructor(bus: Bus, memory: MemoryBudget) {
    this.#bus = bus;
    this.#memory = memory;
  }

  /** Reads the result of the last command. */
  read(request: ReadRequest): void {
    this.#reads.answer(request, () => {
      if (this.#result === "dropped") {
        throw new NinepError("the result was unread for too long: write the command again", Errno.ENOBUFS);
      }
      return this.#result?.at(request) ?? this.#list();
    });
  }

  /** Runs a command. */
  write(request: WriteRequest): void {
    let text: string;
    try {
      text = textIn(request.data, "the command");
    } catch (error) {
      return request.fail(error);
    }
    this.#run(text).then((result) => {
      this.#keep(result);
      request.done();
    }, (error) => request.fail(toNinepError(error)));
  }

  /** Drops a read. A command continues even if the client no longer waits for its result. */
  flush(request: ReadRequest): void {
    this.#reads.flush(request);
  }

  drop(): void {
    this.#result = "dropped";
  }

  close(): void {
    this.#isClosed = true;
    this.#result = undefined;
    this.#memory.give(this);
    this.#reads.close();
  }

  /** Lists the groups, once for all reads that wait. */
  #list(): Promise<void> {
    return this.#listing ??= this.#run("list").then((result) => {
      if (this.#result === undefined) this.#keep(result);
    }).finally(() => this.#listing = undefined);
  }

  #keep(result: ReplyContent): void {
    if (this.#isClosed) return;
    this.#result = result;
    this.#memory.give(this);
    this.#memory.take(this, result.bytes);
  }

  /** Runs a command after the last one of the fid. A client may ask for the result before the command has ended. */
  #run(text: string): Promise<ReplyContent> {
    const result = this.#idle.then(() => resultOf(this.#bus, text));
    // Keep no result here, since other clients may need its memory.
    this.#idle = result.then(() => {}, () => {});
    return result;
  }
}

/** Runs a command, perhaps after those of other clients. */
async function resultOf(bus: Bus, text: string): Promise<ReplyContent> {
  const { groups } = bus;
  if (groups === undefined) throw new NinepError("this bus has no work groups", Errno.EOPNOTSUPP);
  const [command, ...words] = wordsIn(text).map(textOfWord);
  if (words.length > MAX_WORDS) {
    throw new NinepError(`the command has ${words.length} words, and ${MAX_WORDS} are allowed`, Errno.EINVAL);
  }
  const run = async () => {
    const lines: Uint8Array[] = [];
    for (const record of await recordsOf(groups, command, words)) {
      // A group can have a hundred thousand jobs.
      if (isTurnOver()) await yieldToEventLoop();
      lines.push(safeJson(JSON.stringify(record)), NEWLINE);
    }
    return concatenated(lines);
  };
  if (command === "list" && words.length === 0) return new ReplyContent(await listOnce(bus, run));
  return new ReplyContent(await (["jobs", "job", "payload"].includes(command) ? listing : changing).run(run));
}

/**
 * Lists the groups once for all clients that wait. One client can ask for 16,000 lists, which would take minutes with
 * fifty groups.
 */
function listOnce(bus: Bus, list: () => Promise<Uint8Array>): Promise<Uint8Array> {
  const next = nextLists.get(bus);
  if (next !== undefined) return next;
  let hasBegun = false;
  const listed = listing.run(() => {
    hasBegun = true;
    nextLists.delete(bus);
    return list();
  });
  if (!hasBegun) nextLists.set(bus, listed);
  return listed;
}

/** Returns the records in the result of a command. */
async function recordsOf(groups: WorkGroups, command: string, words: readonly string[]): Promise<readonly unknown[]> {
  const [group, ...rest] = words;
  const ids = rest.length === 0 ? undefined : rest;
  if (command === "list" && group === undefined) return await groups.list();
  if (group !== undefined) {
    switch (command) {
      case "jobs":
        return await groups.jobs(group, ids && [...new Set(ids.map(stateOf))]);
      case "job": {
        if (rest.length !== 1) break;
        const job = await groups.job(group, rest[0]);
        return job === undefined ? [] : [job];
      }
      case "payload": {
        if (rest.length !== 1) break;
        const payload = await groups.payload(group, rest[0]);
        return payload === undefined ? [] : [{ payload_base64: payload.toBase64() }];
      }
      case "cancel":
        if (ids === undefined) break;
        return [{ jobs: await groups.cancel(group, ids) }];
      case "retry":
      case "drop":
        return [{ jobs: await groups[command](group, ids) }];
      case "pause":
      case "resume":
      case "delete":
        if (ids !== undefined) break;
        await groups[command](group);
        return [];
    }
  }
  throw new NinepError(`write ${COMMANDS}`, Errno.EINVAL);
}

function stateOf(word: string): JobState {
  const state = JOB_STATES.find((state) => state === word);
  if (state !== undefined) return state;
  throw new NinepError(`${JSON.stringify(word)} is not a state: write ${JOB_STATES.join(", ")}`, Errno.EINVAL);
}
