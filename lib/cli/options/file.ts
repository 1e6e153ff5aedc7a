/**
 * Files that options name.
 *
 * @module
 */
import { readTrustedFile, type TextOptions } from "../../platform/files/text_file.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import { CommandError } from "../errors.ts";

/**
 * Reads a file that an option names.
 *
 * @param option the option, such as `--tokens`, for the error
 * @param options `name` is the path as the user has written it
 * @throws {CommandError} If the file cannot be read, or another user may have planted it.
 */
export async function readOptionFile(
  option: string,
  path: string,
  { name = path, isLossy }: TextOptions & { readonly name?: string } = {},
): Promise<string> {
  try {
    return await readTrustedFile(path, { isLossy });
  } catch (error) {
    throw new CommandError(`cannot read ${option} ${name}: ${errorReason(error)}`, { cause: error });
  }
}
