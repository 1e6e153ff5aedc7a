/**
 * Changes a file of tokens. Other processes read either the old file or the new one, also after a crash. Comments and
 * other lines do not change.
 *
 * @module
 */
import { measureUtf8 } from "../../platform/encoding/bytes.ts";
import { openLocked, writeLocked } from "../../platform/files/locked_file.ts";
import { MAX_TEXT_FILE_BYTES, readFileText } from "../../platform/files/text_file.ts";
import { confirmPath, resolveTrustedSymlink } from "../../platform/files/trust.ts";
import { hasModeBit, PRIVATE_FILE } from "../../platform/files/writer.ts";
import { isSystemError } from "../../platform/runtime/errors.ts";
import type { FileInfo } from "../../platform/runtime/system.ts";
import { hashToken, parseTokenFile, parseTokenLine, splitTokenLine, TokensError } from "./tokens.ts";

/** Random bytes in a token: 192 bits, and 32 characters. */
const TOKEN_BYTES = 24;

/** Maximum time for which one other process may hold the lock, in milliseconds. Each change restarts the wait. */
const LOCK_TIMEOUT_MS = 10_000;

/** The first line of a new file. A hub refuses an empty file, since a program may have failed to write it. */
const HEADER = "# Tokens for ollie hub --tokens. ollie token adds, lists and revokes them.\n";

/** The permissions that a changed file keeps. The hub may run as another user, and must be able to read it. */
const PRESERVED_MODE_BITS = 0o664;

/** The permission of all users to read a file. */
const OTHERS_READ = 0o004;

/**
 * Creates a token, and adds its hash to a file. A new file has mode 600.
 *
 * @param path the file, which is created if it is missing
 * @param words the permissions, such as `pub=color`
 * @returns the token itself; the file stores only its hash
 * @throws {TokensError} If the name or a permission is wrong, the file has an error, or all users could read a secret.
 */
export async function addToken(path: string, name: string, words: readonly string[]): Promise<string> {
  const token = crypto.getRandomValues(new Uint8Array(TOKEN_BYTES)).toBase64({ alphabet: "base64url" });
  const invalidWord = [name, ...words].find((word) => !/^\S+$/.test(word));
  // The text after a space would become another permission.
  if (invalidWord !== undefined) {
    throw new TokensError(`${JSON.stringify(invalidWord)} is not one word; write it without spaces`);
  }
  const line = [`sha256:${hashToken(token)}`, name, ...words].join(" ");
  const hasSecret = parseTokenLine(line)?.access.mustSign;
  await rewriteTokenFile(path, (text = HEADER, info) => {
    // Do not append to a file that is not a token file.
    const [fault] = parseTokenFile(text).faults;
    if (fault !== undefined) throw new TokensError(`cannot add a token beside an error in ${fault.message}`);
    if (hasSecret && info !== undefined && hasModeBit(info, OTHERS_READ)) {
      throw new TokensError(`cannot add a secret: all users can read the file; run chmod o-r ${path}`);
    }
    return `${text}${text === "" || text.endsWith("\n") ? "" : "\n"}${line}\n`;
  });
  return token;
}

/**
 * Removes tokens from a file, also from lines with an error, since a correction would bring them back.
 *
 * @param nameOrId the name of a client, all of whose tokens are removed, or the id of a token
 * @returns whether the file had such a token
 * @throws {Deno.errors.NotFound} If there is no file.
 */
export async function revokeTokens(path: string, nameOrId: string): Promise<boolean> {
  const revokedHashes = new Set<string | undefined>();
  await rewriteTokenFile(path, (text) => {
    if (text === undefined) throw new Deno.errors.NotFound("no such file or directory");
    const lines = text.split("\n");
    const tokens = lines.map(splitTokenLine);
    const field = tokens.some((token) => token?.name === nameOrId) ? "name" : "id";
    for (const token of tokens) if (token?.[field] === nameOrId) revokedHashes.add(token.hash);
    // A second line with the same token would take effect in place of the first.
    return lines.filter((_, index) => !revokedHashes.has(tokens[index]?.hash)).join("\n");
  });
  return revokedHashes.size > 0;
}

/** @param change returns the new text. It is called again if another process has created the file meanwhile */
async function rewriteTokenFile(path: string, change: (text?: string, info?: FileInfo) => string): Promise<void> {
  const target = resolveTrustedSymlink(path);
  using file = await openLocked(target, LOCK_TIMEOUT_MS);
  if (file !== undefined) confirmPath(target, file);
  const oldInfo = file?.statSync();
  const oldText = file && await readFileText((buffer) => file.readSync(buffer), { isLossy: true });
  const text = change(oldText, oldInfo);
  if (text === oldText) return;
  if (measureUtf8(text) > MAX_TEXT_FILE_BYTES) {
    throw new TokensError("cannot add a token: the file would be too large for a hub; revoke some tokens, or use JWTs");
  }
  const content = text.trim() === "" ? HEADER : text;
  if (oldInfo === undefined) {
    try {
      return writeLocked(target, content, PRIVATE_FILE, "create").close();
    } catch (error) {
      if (!isSystemError(error, "Busy")) throw error;
      return await rewriteTokenFile(path, change);
    }
  }
  const permissions = {
    uid: oldInfo.uid,
    gid: oldInfo.gid,
    mode: (oldInfo.mode ?? 0) & PRESERVED_MODE_BITS,
    isRequired: true,
  };
  writeLocked(target, content, permissions, "replace").close();
}
