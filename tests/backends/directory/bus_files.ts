/** Creates, lists and reads the event files of a directory bus. */
import { SHARED_INDEX_FILE } from "../../../lib/backends/directory/index/database.ts";
import { DirectoryBus, type RawSubscribeOptions } from "../../../lib/backends/mod.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";

/** The database of the shared index, within a bus. */
export const INDEX = `index/${SHARED_INDEX_FILE}`;

/** Returns the name of an event that is dated a number of milliseconds after a moment long ago. */
export function nameAt(milliseconds: number, topic = "n"): string {
  const time = new Date(1_777_777_777_000 + milliseconds).toISOString();
  return `${time.replace(".", ",").replace("Z", "000000+00:00")}_${topic}`;
}

/** Returns the id and the time of an event of {@linkcode nameAt}. */
export function toEventKey(name: string): { id: string; time: string } {
  return { id: name, time: name.replace(",", ".").replace(/\+00:00_.*/s, "Z") };
}

/** Creates event files. Each has its name as its payload, unless another is given. */
export function make(bus: string, names: readonly string[], payload?: string): void {
  Deno.mkdirSync(`${bus}/events`, { mode: 0o755, recursive: true });
  for (const name of names) {
    Deno.writeTextFileSync(`${bus}/events/${name}`, payload ?? name);
    // The file is as old as its name says.
    const time = new Date(`${name.slice(0, 19)}Z`);
    Deno.utimeSync(`${bus}/events/${name}`, time, time);
  }
}

/** Returns the names of the events, in order. A missing bus has none. */
export function listNames(bus: string): string[] {
  return exists(`${bus}/events`) ? Array.from(Deno.readDirSync(`${bus}/events`), ({ name }) => name).sort() : [];
}

/** Returns the payloads of the events, in the order of their names. */
export function readPayloads(bus: string): string[] {
  return listNames(bus).map((name) => Deno.readTextFileSync(`${bus}/events/${name}`));
}

/** Returns the topics and payloads of the events, in the order of their names. */
export function readEvents(bus: string): { topic: string; payload: string }[] {
  return listNames(bus).map((name) => ({
    topic: name.slice(name.indexOf("_") + 1),
    payload: Deno.readTextFileSync(`${bus}/events/${name}`),
  }));
}

/** Reads the stored events with a new bus. Returns their ids, and `gap ID` for each gap, with its last event. */
export async function readStored(path: string, options: RawSubscribeOptions, filter = ">"): Promise<string[]> {
  await using bus = new DirectoryBus(path);
  const found: string[] = [];
  const events = bus.subscribe(filter, {
    ...options,
    until: "now",
    onGap: ({ until }) => found.push(`gap ${until.id}`),
  });
  for await (const { id } of events) found.push(id);
  return found;
}

/** Returns a cursor that has begun at the stored events, and has acknowledged none. It stays there when it is used. */
export async function cursorAtStart(path: string): Promise<RawSubscribeOptions["cursor"]> {
  await using bus = new DirectoryBus(path);
  let saved: string | undefined;
  await bus.subscribe(">", { cursor: { load: () => saved, save: (text) => void (saved = text) } }).ready;
  return { load: () => saved, save: () => {} };
}

/** The moment of `nameAt(0)`, in nanoseconds. */
export const MOMENT = 1_777_777_777_000_000_000n;

/** Returns a clock that advances by a nanosecond with each call. */
export function clockFrom(moment: bigint): () => bigint {
  return () => moment++;
}

/** Subscribes to an empty bus with a cursor, which writes the cursor's file. */
export async function useCursor(cursor: string): Promise<void> {
  using bus = temporaryDirectory();
  await readStored(bus.path, { cursor });
}

/** Counts the listings of `directory`, or of all directories, until it is disposed. */
export function countListings(directory?: string): Disposable & { readonly count: number } {
  const { readDir } = Deno;
  const listings = { count: 0, [Symbol.dispose]: () => void (Deno.readDir = readDir) };
  Deno.readDir = (path) => {
    if (directory === undefined || path === directory) listings.count++;
    return readDir(path);
  };
  return listings;
}

/** Fails each rename into `events/`, or to one name there, as a full disk does. */
export function refuseRenames(name = ""): Disposable {
  const { renameSync } = Deno;
  Deno.renameSync = (from, to) => {
    if (String(to).includes(`/events/${name}`)) throw new Error("No space left on device (os error 28)");
    renameSync(from, to);
  };
  return { [Symbol.dispose]: () => void (Deno.renameSync = renameSync) };
}
