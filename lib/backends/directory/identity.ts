/**
 * The file `DIR/id`, which holds a bus's identity. The first request creates it. It stays with the directory when that
 * is moved.
 *
 * @module
 */
import { isIdentity, newIdentity } from "../../bus/identity.ts";
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import { unlessMissing } from "../../files/paths.ts";
import { readPlainText, TooLargeError } from "../../files/plain_file.ts";
import { createPath, inheritPermissions, putFile } from "../../files/writer.ts";
import { reasonOf } from "../../runtime/errors.ts";

/** Maximum bytes of the file. Another user may have made it arbitrarily large. */
const MAX_BYTES = 1000;

/**
 * Returns the identity of a directory.
 *
 * @param bus the directory, which is created if it is missing
 * @throws {BusError} If the file does not hold an identity, or cannot be written.
 */
export function directoryIdentity(bus: string): string {
  const path = `${bus}/id`;
  try {
    const text = unlessMissing(() => read(path)) ?? create(bus, path);
    const identity = text.trim();
    if (!isIdentity(identity)) {
      throw new Error("it does not have 32 hexadecimal digits; remove it to get a new identity");
    }
    return identity;
  } catch (error) {
    throw new BusError(toErrorCode(error), `cannot read the identity of ${bus} from ${path}: ${reasonOf(error, bus)}`, {
      cause: error,
    });
  }
}

/**
 * Whether a directory has an identity already.
 *
 * @param bus the directory
 */
export function hasIdentity(bus: string): boolean {
  return unlessMissing(() => Deno.statSync(`${bus}/id`)) !== undefined;
}

function read(path: string): string {
  try {
    return readPlainText(path, MAX_BYTES);
  } catch (error) {
    // Such a large file does not hold an identity.
    if (error instanceof TooLargeError) return "";
    throw error;
  }
}

/** Creates the file, unless another process does so at the same moment. Returns its content. */
function create(bus: string, path: string): string {
  createPath(bus);
  try {
    putFile(path, `${newIdentity()}\n`, inheritPermissions(Deno.statSync(bus), "file"), "create").close();
  } catch (error) {
    if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
  }
  return read(path);
}
