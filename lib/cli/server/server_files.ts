/**
 * The files that a server reads at its start, and again when they change: its certificate, its tokens, and the keys
 * of JSON Web Tokens.
 *
 * @module
 */
import { SingleFlight } from "../../platform/async/single_flight.ts";
import { toAbsolutePath } from "../../platform/files/paths.ts";
import { isLoopback } from "../../platform/network/address.ts";
import type { Certificate } from "../../platform/network/listener.ts";
import { errorMessage, isOutOfDescriptors, tryOrUndefined } from "../../platform/runtime/errors.ts";
import type { JwtOptions } from "../../servers/auth/jwt_tokens.ts";
import { UsageError } from "../errors.ts";
import { readOptionFile } from "../options/file.ts";
import { logLine, logReloadFailure } from "../output/failure.ts";
import { exitProcess, onSignal, toSignalStatus } from "../signals.ts";

/** The options of `ollie hub` that name files, and those that say how it checks JSON Web Tokens. */
export type FileFlags = { readonly [Name in FileFlag]?: string };
type FileFlag = "cert" | "key" | "tokens" | "jwks" | "jwt-secret-file" | "jwt-audience" | "jwt-issuer" | "jwt-claim";

/** A file that an option names. */
export interface OptionFile {
  readonly file: string;
  /** The text in the file; empty if it cannot be read any more. */
  readonly text: string;
  /** Why the file cannot be read any more. */
  readonly failure?: string;
}

/** The contents of a server's certificate, token and key files. */
export interface ServerFiles {
  /** A certificate chain and its private key, PEM, to speak TLS. */
  readonly tls: Certificate | undefined;
  /** The file of --tokens. */
  readonly tokens: OptionFile | undefined;
  /** The file or the URL of --jwks. */
  readonly jwks: OptionFile | string | undefined;
  /** The file of --jwt-secret-file. */
  readonly jwtSecret: OptionFile | undefined;
  /** The claims that a JSON Web Token needs. */
  readonly jwtClaims: Pick<JwtOptions, "audience" | "issuer" | "claim">;
}

const JWT_KEY_FLAGS = ["jwks", "jwt-secret-file"] as const;

/** Finds an option with which the server asks its clients for tokens. */
export function findTokenFlag(flags: FileFlags): string | undefined {
  return (["tokens", ...JWT_KEY_FLAGS] as const).find((name) => flags[name] !== undefined);
}

/**
 * Checks the combination of options.
 *
 * @throws {UsageError} If an option is missing or contradicts another one.
 */
export function checkFileFlags(flags: FileFlags): void {
  if ((flags.cert === undefined) !== (flags.key === undefined)) {
    throw new UsageError("--cert and --key go together: TLS takes a certificate and its private key");
  }
  const { jwks } = flags;
  const dependentFlag = (["jwt-audience", "jwt-issuer", "jwt-claim"] as const).find((name) =>
    flags[name] !== undefined
  );
  const keyFlag = JWT_KEY_FLAGS.find((name) => flags[name] !== undefined);
  if (keyFlag === undefined && dependentFlag !== undefined) {
    throw new UsageError(`--${dependentFlag} goes with --jwks or --jwt-secret-file`);
  }
  if (keyFlag !== undefined && flags["jwt-audience"] === undefined) {
    throw new UsageError(
      `--${keyFlag} needs --jwt-audience: without it, tokens for other services would be accepted, too`,
    );
  }
  if (jwks === undefined || !isUrl(jwks)) return;
  if (!URL.canParse(jwks)) throw new UsageError(`--jwks takes a file or a URL, not ${JSON.stringify(jwks)}`);
  const { protocol, hostname } = new URL(jwks);
  if (protocol === "http:" && !isLoopback(hostname)) {
    throw new UsageError("--jwks takes a URL with https: otherwise the keys can be replaced on their way");
  }
  if (flags["jwt-issuer"] === undefined) {
    throw new UsageError("--jwks URL needs --jwt-issuer: a provider may sign for all its customers with the same keys");
  }
}

function isUrl(jwks: string): boolean {
  return /^https?:/i.test(jwks);
}

/** Returns the URL from which the server reads keys, if there is one. */
export function getJwksUrl({ jwks }: FileFlags): URL | undefined {
  return jwks !== undefined && isUrl(jwks) ? new URL(jwks) : undefined;
}

/** Reads the files that a server's options name. */
export class ServerFileReader {
  readonly #commandName: string;
  readonly #flags: FileFlags;
  /** The paths are absolute, since the sandboxed thread could move the process into its bus with `Deno.chdir`. */
  readonly #files = new Map<FileFlag, { readonly path: string; text?: string; isPipe?: boolean }>();
  /** The version of the token file at the last {@linkcode readTokensIfChanged}. */
  #tokensVersion: string | undefined;

  constructor(commandName: string, flags: FileFlags) {
    this.#commandName = commandName;
    this.#flags = flags;
    for (const flag of ["cert", "key", "tokens", ...JWT_KEY_FLAGS] as const) {
      const file = flags[flag];
      if (file === undefined || (flag === "jwks" && isUrl(file))) continue;
      this.#files.set(flag, { path: file && toAbsolutePath(file) });
    }
  }

  get paths(): string[] {
    return Array.from(this.#files.values(), ({ path }) => path);
  }

  /**
   * Reads all files. A file that has become unreadable does not hold up the others. A certificate or its key then keeps
   * its old contents. Tokens do not, since one of them may have been revoked.
   *
   * @throws {CommandError} If a file cannot be read the first time, or the process has too many open files.
   */
  async read(): Promise<ServerFiles> {
    // SIGHUP also covers a change that the version does not show.
    this.#tokensVersion = undefined;
    const flags = this.#flags;
    const [cert, key] = [await this.#readFile("cert"), await this.#readFile("key")];
    return {
      tls: cert && key && { cert: cert.text, key: key.text },
      tokens: await this.#readFile("tokens"),
      jwks: await this.#readFile("jwks") ?? flags.jwks,
      jwtSecret: await this.#readFile("jwt-secret-file"),
      jwtClaims: {
        audience: flags["jwt-audience"] ?? "",
        issuer: flags["jwt-issuer"],
        claim: flags["jwt-claim"] ?? "ollie",
      },
    };
  }

  /** Returns the text of `--tokens`, which is empty if it cannot be read; `undefined` if it is as at the last call. */
  async readTokensIfChanged(): Promise<string | undefined> {
    const file = this.#files.get("tokens");
    if (file === undefined || file.isPipe) return undefined;
    const version = readFileVersions([file.path]);
    if (version === this.#tokensVersion) return undefined;
    this.#tokensVersion = version;
    // The next reload reports a failure.
    return await readOptionFile("--tokens", file.path, { isLossy: true }).catch(() => "");
  }

  async #readFile(flag: FileFlag): Promise<OptionFile | undefined> {
    const [file, state] = [this.#flags[flag], this.#files.get(flag)];
    if (file === undefined || state === undefined) return undefined;
    // A pipe, as from `<(COMMAND)`, would be empty the second time.
    if (state.text !== undefined && state.isPipe) return { file, text: state.text };
    try {
      state.text = await readOptionFile(`--${flag}`, state.path, { name: file, isLossy: flag === "tokens" });
      state.isPipe ??= tryOrUndefined(() => !Deno.statSync(state.path).isFile);
    } catch (error) {
      if (state.text === undefined || isOutOfDescriptors(error)) throw error;
      if (flag !== "cert" && flag !== "key") return { file, text: "", failure: errorMessage(error) };
      logReloadFailure(this.#commandName, error);
    }
    const fault = await findFault(flag, state.path, state.text);
    if (fault !== undefined) logLine(this.#commandName, `--${flag} ${file} ${fault}`, { level: "warning" });
    return { file, text: state.text };
  }
}

/** Finds a fault of a file that does not keep a server from starting. */
async function findFault(flag: FileFlag, path: string, text: string): Promise<string | undefined> {
  if (flag === "cert") return await findCertificateFault(text);
  if (flag !== "tokens" || !/^\/run\/(user\/\d+\/)?credentials\//.test(path)) return undefined;
  return "is a systemd credential, copied at startup, so a revoked token works until a restart; name the original file";
}

/** Finds a fault of a certificate that does not keep a server from listening. */
async function findCertificateFault(chain: string): Promise<string | undefined> {
  const { X509Certificate } = await import("node:crypto");
  try {
    const { ca, validTo, subjectAltName } = new X509Certificate(chain);
    if (Date.parse(validTo) < Date.now()) return "has expired, so clients refuse it; renew it";
    // A plain `openssl req -x509` makes both faults, so the remedy is for both.
    const remedy = "so clients such as ollie refuse it; make one with openssl req " +
      "-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:HOST";
    if (ca) return `is the certificate of a CA, ${remedy}`;
    return subjectAltName ? undefined : `names no host in subjectAltName, ${remedy}`;
  } catch {
    // The listener reports why it cannot use the certificate.
    return undefined;
  }
}

/**
 * Chooses a port for a worker that may have to listen again at the same one, as for a new certificate. Its permissions
 * must name that port.
 *
 * @param hostname the host name or address, an IPv6 one without brackets
 * @param port the port of `--listen`; 0 means any free port
 * @returns 0 if this process cannot choose one. The worker then tries, and reports a failure
 */
export async function reservePort(hostname: string, port: number): Promise<number> {
  if (port !== 0) return port;
  try {
    using listener = Deno.listen({ hostname, port });
    // A closed connection keeps the system from giving the port to another program before the worker has started.
    using _client = await Deno.connect({ hostname: LOOPBACKS[hostname] ?? hostname, port: listener.addr.port });
    (await listener.accept()).close();
    return listener.addr.port;
  } catch {
    return 0;
  }
}

/** The address by which to reach a server that listens at every address. */
const LOOPBACKS: Readonly<Record<string, string>> = { "0.0.0.0": "127.0.0.1", "::": "::1" };

/**
 * Time between two checks of the files, in milliseconds. `Deno.watchFs` would miss changes behind a symbolic link, as
 * certbot and Kubernetes make them, and changes on network file systems.
 */
const POLL_INTERVAL_MS = 1000;

/**
 * Reads files again when one has changed, and at SIGHUP, until the result is disposed of.
 *
 * @param paths the files; they need not exist
 * @param reload reads the files again. If it throws, the error is logged, and the next check calls it again
 */
export function reloadOnChange(
  commandName: string,
  paths: readonly string[],
  reload: () => void | Promise<void>,
): Disposable {
  let loadedVersions = readFileVersions(paths);
  let polledVersions = loadedVersions;
  // Read one after another. If two reads overlapped, the older contents could replace the newer ones.
  const reloads = new SingleFlight();
  const queueReload = () => {
    loadedVersions = polledVersions = readFileVersions(paths);
    reloads.runExclusive(async () => await reload()).catch((error) => {
      logReloadFailure(commandName, error);
      loadedVersions = "unread";
    });
  };
  const pollTimer = setInterval(() => {
    const currentVersions = readFileVersions(paths);
    // A program may still be writing, so wait until two checks in a row find the same versions.
    if (currentVersions !== loadedVersions && currentVersions === polledVersions) queueReload();
    polledVersions = currentVersions;
  }, POLL_INTERVAL_MS);
  const hadTerminal = Deno.stderr.isTerminal();
  const sighupListener = onSignal("SIGHUP", () => {
    // The kernel also sends SIGHUP when a terminal closes. Then no user could end the server with Ctrl-C.
    if (hadTerminal && !Deno.stderr.isTerminal()) exitProcess(toSignalStatus("SIGHUP"));
    queueReload();
  });
  return {
    [Symbol.dispose]() {
      clearInterval(pollTimer);
      sighupListener[Symbol.dispose]();
    },
  };
}

/**
 * Describes the present versions of files. A replaced file has another inode number, and a changed file has another
 * time. The permissions count, too, since the server may have failed to read the file because of them.
 */
function readFileVersions(paths: readonly string[]): string {
  return paths.map((path) => {
    try {
      const { ino, size, mode, mtime, ctime } = Deno.statSync(path);
      // WORKAROUND(Deno 2.9.6): Deno returns `ctime` in whole seconds. Two changes in one second differ only in
      // `mtime`.
      return `${ino} ${size} ${mode} ${mtime?.getTime()} ${ctime?.getTime()}`;
    } catch {
      return "missing";
    }
  }).join();
}
