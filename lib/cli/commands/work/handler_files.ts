/**
 * Handlers as files: the executable files in the directory of `--handlers`. One of the first lines of each has its
 * options, after any comment marker:
 *
 * ```sh
 * #!/bin/sh
 * # ollie: -g resize -e image.> -j 2
 * ```
 *
 * @module
 */
import { isBusDirectory } from "../../../backends/directory/presence.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { ignoreNotFound, resolvePath } from "../../../platform/files/paths.ts";
import { openRegularFile } from "../../../platform/files/regular_file.ts";
import { caller, confirmPath } from "../../../platform/files/trust.ts";
import { errorMessage, errorReason, isSystemError } from "../../../platform/runtime/errors.ts";
import { CommandError, UsageError } from "../../errors.ts";
import { checkOperands, parseArgs } from "../../options/args.ts";
import { logLine } from "../../output/failure.ts";
import type { WorkerOptions } from "./group_worker.ts";
import { type Handler, HANDLER_OPTIONS, parseHandler } from "./handler.ts";
import {
  checkStartable,
  decodeHead,
  findOptionLines,
  type Head,
  HEAD_BYTES,
  splitOptionLine,
} from "./handler_options_line.ts";
import { libc } from "./system.ts";

/** Time between two reads of the directory, in milliseconds. */
const POLL_INTERVAL_MS = 1000;

/** Time to wait before restarting a handler that has stopped with an error, in milliseconds. */
const RESTART_DELAY_MS = 10_000;

/** The names that editors, `patch` and package managers give to old, new and temporary copies of a file. */
const BACKUP_NAME =
  /^#.*#$|(?:~|,v|\.(?:bak|old|orig|rej|save(?:\.\d+)?|sw[op]|tmp|(?:dpkg|ucf|apk)-[a-z]+|(?:rpm|pac)(?:new|orig|save)))$/i;

/** The execute bits of a file mode. */
const EXECUTABLE = 0o111;

/** Handles the jobs of a handler, as `runWorker` does. */
export type RunHandler = (
  handler: Handler,
  options: Pick<WorkerOptions, "stopped" | "onReady">,
) => Promise<number | undefined>;

/**
 * Resolves the links in the path of `--handlers` once, so that a later change of one has no effect.
 *
 * @param bus the directory of the worker's bus, if it is one
 * @throws {CommandError} If the directory is missing or within a bus. A server may write to its bus, so a vulnerability
 *   in the server could start programs.
 */
export function resolveHandlerDirectory(directory: string, bus: string | undefined): string {
  const createError = (reason: string) => new CommandError(`cannot run the handlers in ${directory}: ${reason}`);
  let path: string;
  let enclosingBus: string | undefined;
  try {
    path = Deno.realPathSync(directory);
    if (isDirectory(path)) enclosingBus = findEnclosingBus(path, bus && resolvePath(bus));
  } catch (error) {
    const remedy = isSystemError(error, "PermissionDenied")
      ? "its owner and its mode"
      : "the path, or create the directory";
    throw createError(`${errorReason(error)}; check ${remedy}`);
  }
  if (!isDirectory(path)) throw createError("it is not a directory; name the directory that has the files");
  if (enclosingBus === undefined) return path;
  throw createError(
    `it is inside the bus ${enclosingBus}, whose servers could overwrite them; move the handlers out of the bus`,
  );
}

function findEnclosingBus(path: string, ownBus: string | undefined): string | undefined {
  for (const { index } of `${path}/`.matchAll(/\//g)) {
    const parent = path.slice(0, index) || "/";
    // A user may have a directory `events` for other purposes.
    const isOtherBus = isBusDirectory(parent) && ["tmp", "index"].some((part) => isDirectory(`${parent}/${part}`));
    if (parent === ownBus || isOtherBus) return parent;
  }
}

function isDirectory(path: string): boolean {
  return ignoreNotFound(() => Deno.statSync(path))?.isDirectory === true;
}

/**
 * Runs the handlers in a directory, and follows changes of their files.
 *
 * @param directory the result of {@linkcode resolveHandlerDirectory}
 * @param run runs the jobs of one handler
 * @param stopped stops all handlers once their running jobs have finished
 */
export async function runHandlerFiles(directory: string, run: RunHandler, stopped: AbortSignal): Promise<void> {
  const running = new Map<string, { readonly options: string; readonly stop: AbortController }>();
  const unfinished = new Set<Promise<unknown>>();
  const files = new HandlerFiles(directory);
  for (; !stopped.aborted; await sleep(POLL_INTERVAL_MS, stopped)) {
    const handlers = files.read();
    for (const [path, { options, stop }] of running) {
      if (JSON.stringify(handlers.get(path)) === options) continue;
      running.delete(path);
      stop.abort();
      if (!handlers.has(path)) logLine("ollie work", `${path} takes no more jobs`);
    }
    for (const [path, handler] of handlers) {
      if (running.has(path)) continue;
      const stop = new AbortController();
      running.set(path, { options: JSON.stringify(handler), stop });
      const ended = superviseHandler(path, handler, run, stop.signal).finally(() => unfinished.delete(ended));
      unfinished.add(ended);
    }
  }
  for (const { stop } of running.values()) stop.abort();
  await Promise.all(unfinished);
}

/** Runs a handler, and restarts it after an error. */
async function superviseHandler(
  path: string,
  handler: Handler,
  run: RunHandler,
  stopped: AbortSignal,
): Promise<unknown> {
  const onReady = () => logLine("ollie work", `${path} works on the group ${handler.group}`);
  while (!stopped.aborted) {
    try {
      return await run(handler, { stopped, onReady });
    } catch (error) {
      logLine("ollie work", `${path}: ${errorMessage(error)}`);
      await sleep(RESTART_DELAY_MS, stopped);
    }
  }
}

/** The files in a directory of handlers. Reports each file that should be a handler but cannot run, once. */
class HandlerFiles {
  readonly #directory: string;
  /** The problems of the last read, by path. */
  #problems = new Map<string, string>();
  /** The path of each group's handler. A file keeps its group while it is faulty, as it may be during an edit. */
  readonly #owners = new Map<string, string>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Reads the handlers by their paths. Each group has one: the file that had it before, else the first listed. */
  read(): Map<string, Handler> {
    const problems = new Map<string, string>();
    function tryRead<Result>(path: string, read: () => Result): Result | undefined {
      try {
        return read();
      } catch (error) {
        const isMissing = error instanceof Deno.errors.NotFound;
        problems.set(path, isMissing ? "is missing; waiting for it" : `is not run: ${errorReason(error)}`);
      }
    }
    const handlers = new Map<string, Handler>();
    for (const path of tryRead(this.#directory, () => listHandlerFiles(this.#directory)) ?? []) {
      const handler = tryRead(path, () => readHandlerFile(path));
      if (handler !== undefined) handlers.set(path, handler);
    }
    for (const [group, path] of this.#owners) {
      const isFaulty = problems.has(path) || problems.has(this.#directory);
      if (!isFaulty && handlers.get(path)?.group !== group) this.#owners.delete(group);
    }
    for (const [path, { group }] of handlers) {
      const owner = this.#owners.getOrInsert(group, path);
      if (owner === path) continue;
      handlers.delete(path);
      const remedy = "remove one file, or name another group, with --new to skip the stored events";
      problems.set(path, `is not run: the file ${owner} already handles the group ${group}; ${remedy}`);
    }
    for (const [path, problem] of problems) {
      if (this.#problems.get(path) !== problem) logLine("ollie work", `${path} ${problem}`);
    }
    this.#problems = problems;
    return handlers;
  }
}

/** Lists the paths of the files that are not hidden. Short ones come first, since a copy has the longer name. */
function listHandlerFiles(directory: string): string[] {
  caller.uid ??= libc().getuid();
  checkHandlerPath(directory);
  const files = [...Deno.readDirSync(directory)].filter(({ name, isDirectory }) => !isDirectory && name[0] !== ".");
  return files.map(({ name }) => `${directory}/${name}`).sort().sort((a, b) => a.length - b.length);
}

/**
 * Reads the options of a handler. Returns `undefined` for another file, since notes and data may be beside handlers.
 */
function readHandlerFile(path: string): Handler | undefined {
  const { isSymlink, isFile, mode, ino, size, mtime } = Deno.lstatSync(path);
  const isExecutable = ((mode ?? 0) & EXECUTABLE) !== 0;
  if (BACKUP_NAME.test(path.slice(path.lastIndexOf("/") + 1))) {
    // A real handler may have such a name, as `order.old` does.
    if (isExecutable) throw new UsageError("it has the name of a backup; to run it, rename it");
    return undefined;
  }
  if (!isSymlink && !isExecutable) {
    if (isFile && findOptionLines(readHead(path)).length > 0) {
      throw new UsageError(`it is not executable; remedy: chmod +x ${path}`);
    }
    return undefined;
  }
  checkHandlerPath(path);
  const head = readHead(path);
  checkStartable(head);
  const options = findOptionLines(head);
  if (options.length === 0) {
    throw new UsageError('its first lines have no options; write a comment such as "# ollie: -g resize -e image.>"');
  }
  const { values, operands } = parseArgs(HANDLER_OPTIONS, options.flatMap(splitOptionLine));
  checkOperands(operands, 0);
  const handler = parseHandler(values, [path]);
  return handler.isPersistent ? { ...handler, fileVersion: `${ino} ${size} ${mtime?.getTime()}` } : handler;
}

function readHead(path: string): Head {
  using file = openRegularFile(path);
  const head = new Uint8Array(HEAD_BYTES);
  return decodeHead(head.subarray(0, file.readSync(head) ?? 0));
}

/**
 * Checks that no other user can change or replace a handler or its directory.
 *
 * @throws {Error} If the path is a link, or another user can change it.
 */
function checkHandlerPath(path: string): void {
  if (Deno.lstatSync(path).isSymlink) throw new CommandError("it is a symbolic link");
  confirmPath(path, undefined, "run");
}
