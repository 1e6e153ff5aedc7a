/**
 * Uses the new contents of a server's files, in its worker. `watchServerFiles` sends them when a file has changed, and
 * at SIGHUP.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import { chainVerifiers, type TokenVerifier } from "../../servers/auth/access.ts";
import type { RemoteKeys } from "../../servers/auth/remote_keys.ts";
import { parseTokenLines, Tokens, TokensError } from "../../servers/auth/tokens.ts";
import type { Served } from "../../servers/shared/listening.ts";
import { CommandError } from "../errors.ts";
import { logLine } from "../output/failure.ts";
import type { ServerFiles } from "./server_files.ts";

/** The files of a server, and the options for its tokens. */
export interface TokenSettings {
  /** The file contents at startup. */
  readonly files: ServerFiles;
  /** Receives the contents again when they may have changed. */
  readonly changes: MessagePort;
  /** Further certificates to trust at the URL of `--jwks`, PEM. */
  readonly keysCa: string | undefined;
  /** Whether to log connections, and what the server refuses. */
  readonly verbose: boolean | undefined;
}

/** The keys at the URL of `--jwks`. They outlive a reload, which may happen while the URL is down. */
let remoteKeys: RemoteKeys | undefined;

/**
 * Uses the new contents of files. If they have an error, logs it, and the server keeps the old contents.
 *
 * @param commandName the program and subcommand, for standard error
 * @param settings its files
 */
export function applyFileChanges(commandName: string, interfaces: readonly Served[], settings: TokenSettings): void {
  let { tls } = settings.files;
  const tryApply = async (apply: () => void | Promise<void>, successMessage: string) => {
    try {
      await apply();
      logLine(commandName, successMessage);
    } catch (error) {
      if (!(error instanceof BusError || error instanceof CommandError)) throw error;
      logLine(commandName, `${error.message}; the server keeps the old contents`);
    }
  };
  const applyFiles = async (files: ServerFiles) => {
    const tokens = [files.tokens, files.jwks, files.jwtSecret].flatMap((source) => source?.file ?? []);
    if (tokens.length > 0) {
      await tryApply(async () => {
        const changed = await readTokens(commandName, { ...settings, files });
        if (changed !== undefined) await Promise.all(interfaces.map((served) => served.changeTokens(changed)));
      }, `reloaded ${tokens.join(" and ")}`);
    }
    const certificate = files.tls;
    if (certificate === undefined && tokens.length === 0) {
      logLine(commandName, "there is nothing to read again: this server has neither tokens nor a certificate");
    }
    if (certificate === undefined || (certificate.cert === tls?.cert && certificate.key === tls.key)) return;
    await tryApply(() => {
      for (const served of interfaces) served.changeCertificate(certificate);
      tls = certificate;
    }, "new connections get the new certificate");
  };
  // One after another: otherwise the older tokens could replace the newer ones.
  let changed = Promise.resolve();
  settings.changes.onmessage = ({ data }: MessageEvent<ServerFiles>) => {
    changed = changed.then(() => applyFiles(data));
  };
}

/**
 * Parses the file of `--tokens`, and the keys of JSON Web Tokens. Logs if the file has no token.
 *
 * @param commandName the program and subcommand, for standard error
 * @param settings the contents of the files
 * @returns `undefined` if the server asks for no token
 * @throws {CommandError} If a file has an error.
 */
export async function readTokens(commandName: string, settings: TokenSettings): Promise<TokenVerifier | undefined> {
  const { files: { tokens, jwks, jwtSecret, jwtClaims }, keysCa, verbose } = settings;
  const verifiers: TokenVerifier[] = [];
  if (tokens !== undefined) {
    const parsed = await parseTokenSource(`--tokens ${tokens.file}`, () => Tokens.parse(tokens.text));
    if (parsed.size === 0) logLine(commandName, `--tokens ${tokens.file} has no token; ollie token add writes one`);
    verifiers.push(parsed);
  }
  if (jwks !== undefined || jwtSecret !== undefined) {
    // Load the library only if it is needed. The worker may read no modules, so write the name as a literal: Deno then
    // loads the module in advance.
    const { JwtTokens } = await import("../../servers/auth/jwt_tokens.ts");
    const { parseKeySet, parseSecret } = await import("../../servers/auth/jwt_keys.ts");
    const { RemoteKeys } = await import("../../servers/auth/remote_keys.ts");
    const keysText = jwks?.text;
    if (jwks !== undefined && keysText === undefined) {
      remoteKeys ??= new RemoteKeys(jwks.file, {
        ca: keysCa,
        onFailure: (reason) => logLine(commandName, `cannot read the keys of --jwks: ${reason}`, { level: "warning" }),
      });
      remoteKeys.markStale();
    }
    const options = {
      ...jwtClaims,
      keys: keysText === undefined
        ? remoteKeys
        : await parseTokenSource(`--jwks ${jwks?.file}`, () => parseKeySet(keysText)),
      secret: jwtSecret &&
        await parseTokenSource(`--jwt-secret-file ${jwtSecret.file}`, () => parseSecret(jwtSecret.text)),
      reservedNames: new Set(
        parseTokenLines(tokens?.text.split("\n") ?? []).flatMap((line) => line?.access.name ?? []),
      ),
      onRefused: verbose ? (reason: string) => logLine(commandName, `refused a request: ${reason}`) : undefined,
    };
    verifiers.push(new JwtTokens(options));
  }
  return verifiers.length === 0 ? undefined : chainVerifiers(verifiers);
}

/**
 * Parses a file that an option names.
 *
 * @param source the option and the file, for the error, such as `--tokens tokens`
 * @param parse parses the text of the file
 * @throws {CommandError} If the text has an error.
 */
async function parseTokenSource<Parsed>(source: string, parse: () => Parsed | Promise<Parsed>): Promise<Parsed> {
  try {
    return await parse();
  } catch (error) {
    if (!(error instanceof TokensError)) throw error;
    throw new CommandError(`${source}: ${error.message}`);
  }
}
