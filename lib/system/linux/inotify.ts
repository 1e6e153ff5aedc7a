/**
 * Watches a directory without `Deno.watchFs`, which queues only 16 watch events before Deno 2.9. Even a thread that did
 * nothing but read that queue lost 41 % of them in bursts of 300, on a busy machine. The kernel queues 16,384, and reports
 * when it drops some.
 *
 * @see https://man7.org/linux/man-pages/man7/inotify.7.html
 * @module
 */
import type { Watch } from "../watch_path.ts";
import { cString, type Libc, O_CLOEXEC } from "./libc.ts";

const IN_CLOSE_WRITE = 0x8;
const IN_MOVED_FROM = 0x40;
const IN_MOVED_TO = 0x80;
const IN_CREATE = 0x100;
const IN_DELETE = 0x200;
const IN_Q_OVERFLOW = 0x4000;
const IN_IGNORED = 0x8000;
const IN_ONLYDIR = 0x1000000;
const IN_DONT_FOLLOW = 0x2000000;

/** The changes that a watch reports, with the kinds that Deno has for them. */
const KINDS: ReadonlyMap<number, Deno.FsEvent["kind"]> = new Map([
  [IN_CLOSE_WRITE, "access"],
  [IN_MOVED_FROM, "remove"],
  [IN_MOVED_TO, "rename"],
  [IN_CREATE, "create"],
  [IN_DELETE, "remove"],
]);
const CHANGES = [...KINDS.keys()].reduce((all, change) => all | change);

/** Bytes of a `struct inotify_event` before its name. */
const HEAD_BYTES = 16;

/** Maximum bytes of one read: about a thousand watch events. */
const READ_BYTES = 64 * 1024;

/** The kernel's queue of watch events for one directory. */
export interface InotifyQueue {
  /** Waits for watch events, and returns them as the kernel encodes them; no bytes at the end. Call it once at a time. */
  read(): Promise<Uint8Array>;
  /** Stops watching. A pending read then ends. */
  close(): void;
}

/**
 * Starts to watch a directory.
 *
 * @param libc the C library
 * @param path the directory, which must not be a symbolic link
 * @returns `undefined` if there is no such directory, or the system provides no watch
 */
export function openInotify(libc: Libc, path: string): InotifyQueue | undefined {
  const descriptor = libc.inotify_init1(O_CLOEXEC);
  if (descriptor < 0) return undefined;
  const watch = libc.inotify_add_watch(descriptor, cString(path), CHANGES | IN_ONLYDIR | IN_DONT_FOLLOW);
  if (watch < 0) {
    libc.close(descriptor);
    return undefined;
  }
  const buffer = new Uint8Array(READ_BYTES);
  let reading: Promise<bigint> | undefined;
  let isClosed = false;
  return {
    async read() {
      if (isClosed || reading !== undefined) return new Uint8Array();
      const length = Number(await (reading = libc.readInThread(descriptor, buffer, BigInt(buffer.length))));
      reading = undefined;
      return buffer.slice(0, Math.max(0, length));
    },
    async close() {
      if (isClosed) return;
      isClosed = true;
      // The kernel reports this removal, which ends the read. Until then, another file must not get the descriptor.
      libc.inotify_rm_watch(descriptor, watch);
      await reading;
      // The kernel takes milliseconds to close it.
      await libc.closeInThread(descriptor);
    },
  };
}

/**
 * Decodes the watch events of a queue. Their paths are names within the directory. The watch ends if the directory is
 * removed, and after an overflow, in which the kernel may have dropped the report of that removal.
 *
 * @param queue the queue, which the watch closes
 */
export function inotifyWatch(queue: InotifyQueue): Watch {
  return { close: () => queue.close(), [Symbol.asyncIterator]: () => eventsOf(queue) };
}

async function* eventsOf(queue: InotifyQueue): AsyncGenerator<Deno.FsEvent, undefined> {
  for (let bytes; (bytes = await queue.read()).length > 0;) {
    const view = new DataView(bytes.buffer, bytes.byteOffset);
    for (let at = 0, end; at < bytes.length; at = end) {
      const mask = view.getUint32(at + 4, true);
      end = at + HEAD_BYTES + view.getUint32(at + 12, true);
      if (mask & (IN_IGNORED | IN_Q_OVERFLOW)) return;
      yield { kind: KINDS.get(mask & CHANGES) ?? "other", paths: namesOf(bytes.subarray(at + HEAD_BYTES, end)) };
    }
  }
}

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

function namesOf(padded: Uint8Array): string[] {
  try {
    return [utf8.decode(padded.subarray(0, padded.indexOf(0)))];
  } catch {
    // Deno cannot open a file whose name is not UTF-8.
    return [];
  }
}
