/**
 * The file `DIR/id`, which holds a bus's identity. The first request creates it. It stays with the directory when that
 * is moved.
 *
 * @module
 */
import { generateIdentity, isIdentity } from "../../core/bus/identity.ts";
import { wrapError } from "../../platform/errors/bus_error.ts";
import { ignoreNotFound } from "../../platform/files/paths.ts";
import { PinnedPath } from "../../platform/files/pinned_path.ts";
import { FileTooLargeError, readRegularTextFile } from "../../platform/files/regular_file.ts";
import { createCheckedDirectories } from "../../platform/files/trust.ts";
import { inheritPermissions, writeFileAtomically } from "../../platform/files/writer.ts";
import { errorReason } from "../../platform/runtime/errors.ts";

/** Maximum bytes of the file. Another user may have made it arbitrarily large. */
const MAX_IDENTITY_FILE_BYTES = 1000;

/**
 * Returns the identity of a directory.
 *
 * @param directory the directory, which is created if it is missing
 * @throws {BusError} If the file does not hold an identity, or cannot be written.
 */
export function readOrCreateIdentity(directory: string | PinnedPath): string {
  const { name, path: busPath } = PinnedPath.from(directory);
  const path = `${busPath}/id`;
  try {
    const text = ignoreNotFound(() => readIdentityFile(path)) ?? createIdentityFile(busPath, path);
    const identity = text.trim();
    if (!isIdentity(identity)) throw new SyntaxError("it does not have 32 hexadecimal digits");
    return identity;
  } catch (error) {
    const remedy = error instanceof SyntaxError ? "; remove it to get a new identity" : "";
    throw wrapError(
      error,
      `cannot read the identity of ${name} from ${name}/id: ${errorReason(error, busPath)}${remedy}`,
    );
  }
}

/** Whether a directory has an identity already. */
export function hasIdentity(busPath: string): boolean {
  return ignoreNotFound(() => Deno.statSync(`${busPath}/id`)) !== undefined;
}

function readIdentityFile(path: string): string {
  try {
    return readRegularTextFile(path, MAX_IDENTITY_FILE_BYTES);
  } catch (error) {
    // Such a large file does not hold an identity.
    if (error instanceof FileTooLargeError) return "";
    throw error;
  }
}

/** Creates the file, unless another process does so at the same moment. Returns its content. */
function createIdentityFile(busPath: string, path: string): string {
  createCheckedDirectories(busPath);
  try {
    writeFileAtomically(path, `${generateIdentity()}\n`, inheritPermissions(Deno.statSync(busPath), "file"), "create")
      .close();
  } catch (error) {
    if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
  }
  return readIdentityFile(path);
}
