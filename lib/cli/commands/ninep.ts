/**
 * `ollie 9p`: reads and writes the files of a 9P server, as plan9port's `9p` does.
 *
 * @module
 */
import { ninep } from "../../backends/ninep/backend.ts";
import { NinepClient, type RemoteFile } from "../../backends/ninep/client.ts";
import { createChunkEscaper, toPrintable } from "../../platform/encoding/printable.ts";
import { wrapError } from "../../platform/errors/bus_error.ts";
import { ConnectionLostError } from "../../protocols/ninep/address.ts";
import { parseGap } from "../../protocols/ninep/bus_error.ts";
import { NinepError } from "../../protocols/ninep/error.ts";
import { DMDIR, type Stat } from "../../protocols/ninep/message.ts";
import { FILE_NAMES } from "../../servers/ninep/tree/file_names.ts";
import { CommandError, UsageError } from "../errors.ts";
import { readInput, readInputChunks, readInputLines } from "../input.ts";
import { checkOperands, formatList, HELP_OPTION, parseArgs, parseChoice } from "../options/args.ts";
import { BUS_VARIABLE } from "../options/bus.ts";
import type { Command } from "../options/command.ts";
import { readOptionalEnv } from "../options/environment.ts";
import { parseServerAddress } from "../options/network.ts";
import { logLine } from "../output/failure.ts";
import { print } from "../output/stdout.ts";
import { waitForStdoutClose } from "../output/stdout_close.ts";
import { dropPermissionsExcept } from "../sandbox/permissions.ts";

const DEFAULT_ADDRESS = "unix:/run/ollie";

const options = {
  address: {
    short: "a",
    value: "ADDRESS",
    backends: ["9p"],
    help: `connect to unix:PATH or tcp:[HOST:]PORT (default: $OLLIE_9P, else $OLLIE_BUS if that is a 9P server, else
${DEFAULT_ADDRESS})`,
  },
  ...HELP_OPTION,
} as const;

const ACTION_HELP = {
  read: "print the file; for the file event, print events as they arrive",
  write: "write standard input into the file",
  rdwr: "alternate between printing one event or job, and writing one line of standard input",
  rdwrs: "write all of standard input, such as a filter, then print all that the same open file returns",
  ls: "list a directory (default: the root)",
  stat: "print the attributes of the file",
} as const;
type ActionName = keyof typeof ACTION_HELP;

/** The subcommand's definition, from which its help, completions and manual page are made. */
export const command: Command = {
  name: "9p",
  operands: [
    { value: "ACTION", words: ACTION_HELP },
    { value: "PATH", optional: true, suggestions: FILE_NAMES },
  ],
  description: `Read and write the files of a 9P server, such as ollie serve9p, without mounting it.`,
  options,
  examples: [
    ["ollie 9p read event", "print each event as it arrives"],
    ["echo 'session.*.state' | ollie 9p rdwrs event", "print the events that match"],
    ["echo 'since=7d until=now' | ollie 9p rdwrs event", "print the events of the last week"],
    ["echo 'color red' | ollie 9p -a tcp:5640 write pub", "publish an event, at another address"],
  ],
};

const NEWLINE = 10;

/** Receives the error for a gap or an unreadable event. Reading then continues. */
type OnMissed = (error: NinepError) => void;

/** An action on a file. */
type Action = (client: NinepClient, path: string, onMissed: OnMissed) => Promise<void>;

const ACTIONS: Readonly<Record<ActionName, Action>> = {
  read: async (client, path, onMissed) => {
    if (isDirectory(await client.stat(path))) {
      throw new CommandError(`cannot read ${path}: it is a directory; ollie 9p ls ${path} lists it`);
    }
    await using file = await client.open(path, "read");
    await printAll(file, onMissed);
  },
  write: async (client, path) => {
    const file = await client.open(path, "overwrite");
    let offset = 0n;
    for await (const chunk of readInputChunks()) {
      await file.write(chunk, offset);
      offset += BigInt(chunk.length);
    }
    // The server publishes an unfinished last line only now, which can fail.
    await file.close();
  },
  rdwr: async (client, path) => {
    await using file = await client.open(path, "readwrite");
    const lines = readInputLines();
    const escapeChunk = createOutputEscaper();
    for (;;) {
      // A job may be longer than a read. Its last byte is a newline.
      for (let offset = 0n, end = false; !end;) {
        const data = await file.read({ offset });
        await print(escapeChunk(data));
        offset += BigInt(data.length);
        end = data.length < file.iounit || data.at(-1) === NEWLINE;
      }
      const { value: line, done } = await lines.next();
      if (done) return;
      await writeRequest(file, line);
    }
  },
  rdwrs: async (client, path, onMissed) => {
    await using file = await client.open(path, "readwrite");
    await writeRequest(file, await readInput());
    await printAll(file, onMissed);
  },
  ls: async (client, path) => {
    const stat = await client.stat(path);
    const stats = isDirectory(stat) ? await client.list(path) : [stat];
    const names = stats.map((file) => `${file.name}${isDirectory(file) ? "/" : ""}\n`);
    await print(escapeForTerminal(names.sort().join("")));
  },
  stat: async (client, path) => print(escapeForTerminal(`${formatStat(await client.stat(path))}\n`)),
};

/** Runs `ollie 9p`. */
export async function run(args: readonly string[]): Promise<number> {
  const { values, operands } = parseArgs(options, args);
  checkOperands(operands, 2);
  if (operands.length === 0) throw new UsageError(`name an action: ${formatList(Object.keys(ACTIONS), "or")}`);
  const action = parseChoice(ACTION_HELP, operands[0], "ACTION");
  const path = operands[1] ?? (action === "ls" ? "/" : undefined);
  if (path === undefined) throw new UsageError(`name the file: ollie 9p ${action} PATH`);
  const address = values.address ?? readOptionalEnv("OLLIE_9P") ?? readBusAddress();
  const server = parseServerAddress(address ?? DEFAULT_ADDRESS);
  const stdoutClosed = waitForStdoutClose();
  dropPermissionsExcept("read", "write", "net");

  await using client = await NinepClient.connect(server).catch((error) => {
    if (address !== undefined || !(error instanceof ConnectionLostError)) throw error;
    const remedy = `start ollie serve9p --listen ${DEFAULT_ADDRESS}, or name another server with --address or OLLIE_9P`;
    throw wrapError(error, `${error.message}; no server listens at this default address, so ${remedy}`);
  });
  try {
    let status = 0;
    const done = ACTIONS[action](client, path, ({ message }) => {
      logLine("ollie 9p", `${path}: ${message}`);
      status = 1;
    });
    // The server receives the written bytes whether or not standard output has a reader.
    await (action === "write" ? done : Promise.race([done, stdoutClosed]));
    return status;
  } catch (error) {
    // The reader has closed the pipe, as `head` does.
    if (error instanceof Deno.errors.BrokenPipe) return 0;
    if (!(error instanceof NinepError)) throw error;
    const remedy = path === "groups" ? "; to manage work groups, use ollie jobs with the directory or a hub" : "";
    throw wrapError(error, `${path}: ${error.message}${remedy}`);
  }
}

/** Returns `$OLLIE_BUS`, if that bus is a 9P server. */
function readBusAddress(): string | undefined {
  const address = readOptionalEnv(BUS_VARIABLE);
  return address !== undefined && ninep.pattern.test(address) ? address : undefined;
}

/** Writes a request in one piece. Otherwise, the server would take the parts of a filter for two filters. */
async function writeRequest(file: RemoteFile, request: Uint8Array): Promise<void> {
  if (request.length > file.iounit) {
    throw new CommandError(
      `cannot write ${request.length} bytes at once: the server accepts ${file.iounit}; write less`,
    );
  }
  await file.write(request);
}

/** Prints a file to its end. */
async function printAll(file: RemoteFile, onMissed: OnMissed): Promise<void> {
  const escapeChunk = createOutputEscaper();
  let lastMissed: string | undefined;
  for (let offset = 0n;;) {
    const data = await file.read({ offset }).catch((error) => {
      // A file that repeats an error does not continue.
      if (!isMissedEventError(error) || error.message === lastMissed) throw error;
      lastMissed = error.message;
      onMissed(error);
    });
    if (data === undefined) continue;
    if (data.length === 0) return;
    await print(escapeChunk(data));
    offset += BigInt(data.length);
  }
}

function isMissedEventError(error: unknown): error is NinepError {
  return error instanceof NinepError &&
    (error.code === "unreadable" || parseGap(error.message, "") !== undefined);
}

/** Returns a function that escapes control characters in the pieces of a file, if they go to a terminal. */
function createOutputEscaper(): (chunk: Uint8Array) => Uint8Array {
  return Deno.stdout.isTerminal() ? createChunkEscaper() : (chunk) => chunk;
}

/** Escapes control characters in a text of the server, if it goes to a terminal. */
function escapeForTerminal(text: string): string {
  return Deno.stdout.isTerminal() ? toPrintable(text) : text;
}

function isDirectory({ mode }: Stat): boolean {
  return (mode & DMDIR) !== 0;
}

/** Formats the attributes of a file on a line, as `ls -l` does. */
function formatStat({ mode, name, uid, gid, length, mtime, qid }: Stat): string {
  const date = new Date(mtime * 1000).toISOString();
  return `${formatMode(mode)} ${uid} ${gid} ${length} ${date} ${name} (qid ${qid.path} version ${qid.version})`;
}

function formatMode(mode: number): string {
  const bits = [...(mode & 0o777).toString(2).padStart(9, "0")];
  return ((mode & DMDIR) === 0 ? "-" : "d") + bits.map((bit, i) => bit === "1" ? "rwx"[i % 3] : "-").join("");
}
