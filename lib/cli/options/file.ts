/**
 * Files that options name.
 *
 * @module
 */
import { errorReason } from "../../platform/runtime/errors.ts";
import { CommandError } from "../errors.ts";

/**
 * Reads a file that an option names.
 *
 * @param option the option, such as `--tokens`, for the error
 * @throws {CommandError} If it cannot be read.
 */
export async function readOptionFile(option: string, path: string): Promise<string> {
  try {
    // Unlike `Deno.readTextFile`, this drops the byte order mark that some editors on Windows write.
    return new TextDecoder().decode(await Deno.readFile(path));
  } catch (error) {
    throw new CommandError(`cannot read ${option} ${path}: ${errorReason(error)}`, { cause: error });
  }
}
