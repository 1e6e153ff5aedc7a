/**
 * Uses the new contents of a server's files, in its worker. `reloadFiles` sends them when a file has changed, and at
 * SIGHUP.
 *
 * @module
 */
import type { TokenVerifier } from "../../auth/access.ts";
import { Tokens, TokensError } from "../../auth/tokens.ts";
import { BusError } from "../../bus/errors.ts";
import type { Certificate } from "../../internal/network/listener.ts";
import { CommandError } from "../errors.ts";
import { logLine } from "../output/failure.ts";
import { reportNothingToReload } from "./reload.ts";
import type { HubFiles } from "./server_files.ts";

/** A server whose tokens and certificate can be replaced. */
export interface ReloadableServer {
  changeTokens(tokens: TokenVerifier): Promise<void>;
  changeCertificate(certificate: Certificate): void;
}

/** The files of a server. */
export interface FollowedFiles {
  /** The contents with which it was started. */
  readonly files: HubFiles;
  /** Receives the contents again when they may have changed. */
  readonly changes: MessagePort;
}

/**
 * Uses the new contents of files. If they have an error, logs it, and the server keeps the old contents.
 *
 * @param who the program and subcommand, for standard error
 * @param served the server
 * @param followed its files
 * @param readTokens parses the files of tokens
 */
export function followChanges(
  who: string,
  served: ReloadableServer,
  { files, changes }: FollowedFiles,
  readTokens: (files: HubFiles) => Promise<TokenVerifier | undefined>,
): void {
  let { tls } = files;
  const attempt = async (use: () => void | Promise<void>, done: string) => {
    try {
      await use();
      logLine(who, done);
    } catch (error) {
      if (!(error instanceof BusError || error instanceof CommandError)) throw error;
      logLine(who, `${error.message}; the server keeps the old contents`);
    }
  };
  const change = async (files: HubFiles) => {
    const tokens = [files.tokens, files.jwt].flatMap((source) => source === undefined ? [] : [source.file]);
    if (tokens.length > 0) {
      await attempt(async () => {
        const changed = await readTokens(files);
        if (changed !== undefined) await served.changeTokens(changed);
      }, `reloaded ${tokens.join(" and ")}`);
    }
    const certificate = files.tls;
    if (certificate === undefined && tokens.length === 0) reportNothingToReload(who);
    if (certificate === undefined || (certificate.cert === tls?.cert && certificate.key === tls.key)) return;
    await attempt(() => {
      served.changeCertificate(certificate);
      tls = certificate;
    }, "new connections get the new certificate");
  };
  // One after another: otherwise the older tokens could replace the newer ones.
  let changed = Promise.resolve();
  changes.onmessage = ({ data }: MessageEvent<HubFiles>) => {
    changed = changed.then(() => change(data));
  };
}

/**
 * Parses the file of `--tokens`. Logs if it has no token.
 *
 * @param who the program and subcommand, for standard error
 * @param files the contents of the files
 * @returns `undefined` if the server has no such file
 * @throws {CommandError} If the file has an error.
 */
export async function readTokenFile(who: string, { tokens }: HubFiles): Promise<Tokens | undefined> {
  if (tokens === undefined) return undefined;
  const parsed = await parseTokenSource(`--tokens ${tokens.file}`, () => Tokens.parse(tokens.text));
  if (parsed.size === 0) logLine(who, `--tokens ${tokens.file} has no token; ollie token add writes one`);
  return parsed;
}

/**
 * Parses a file that an option names.
 *
 * @param source the option and the file, for the error, such as `--tokens tokens`
 * @param parse parses the text of the file
 * @throws {CommandError} If the text has an error.
 */
export async function parseTokenSource<Parsed>(
  source: string,
  parse: () => Parsed | Promise<Parsed>,
): Promise<Parsed> {
  try {
    return await parse();
  } catch (error) {
    if (!(error instanceof TokensError)) throw error;
    throw new CommandError(`${source}: ${error.message}`);
  }
}
