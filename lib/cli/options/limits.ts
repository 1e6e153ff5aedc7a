/**
 * Limits of a directory: the options of `ollie prune`, and the same words in the value of `--retain`.
 *
 * @module
 */
import { pathOfBus } from "../../backends/registry.ts";
import type { PruneLimits } from "../../backends/directory/prune/prune.ts";
import { UsageError } from "../errors.ts";
import type { OptionTable } from "./command.ts";
import { parseAge, parseBytes, parseCount } from "./quantity.ts";

/** Limits as the user typed them. */
export interface LimitTexts {
  readonly "older-than"?: string;
  readonly keep?: string;
  readonly "max-bytes"?: string;
}

/** The only word without a value in a policy. */
const KEEP_LATEST = "keep-latest";

const NAMES = ["older-than", "keep", "max-bytes"] as const satisfies readonly (keyof LimitTexts)[];

/**
 * Reads limits.
 *
 * @param texts the given limits
 * @param before the text before the name of a limit in errors, such as the dashes of an option
 * @throws {UsageError} If one of them is not a limit.
 */
export function parseLimits(texts: LimitTexts, before = "--"): PruneLimits {
  const { "older-than": olderThan, keep, "max-bytes": maxBytes } = texts;
  return {
    olderThanMs: olderThan === undefined ? undefined : parseAge(olderThan, `${before}older-than`),
    keep: keep === undefined ? undefined : parseCount(keep, `${before}keep`),
    maxBytes: maxBytes === undefined ? undefined : parseBytes(maxBytes, `${before}max-bytes`),
  };
}

/** A directory that a server keeps within limits. */
export interface Retained {
  /** The directory. */
  readonly path: string;
  /** Its limits. */
  readonly limits: PruneLimits;
}

/** The option of the servers for the limits of their directory. */
export const RETAIN_OPTION = {
  retain: {
    value: "POLICY",
    help:
      "prune BUS, a directory, while serving it; POLICY is made of limits, such as older-than=7d,keep=100000,max-bytes=1G or keep-latest",
  },
} as const satisfies OptionTable;

/**
 * Reads the value of `--retain`.
 *
 * @param policy such as `older-than=7d,keep=100000,max-bytes=1G`; `undefined` if it was not given
 * @param address the address of the bus
 * @throws {UsageError} If it is not made of limits, or the bus is not a directory.
 */
export function parseRetain(policy: string | undefined, address: string): Retained | undefined {
  if (policy === undefined) return undefined;
  const path = pathOfBus(address);
  if (path === undefined) throw new UsageError(`--retain needs a directory, not ${address}`);
  const texts: { -readonly [Name in keyof LimitTexts]: LimitTexts[Name] } = {};
  const words = policy.split(",");
  const keepLatest = words.includes(KEEP_LATEST);
  for (const limit of words.toSpliced(words.indexOf(KEEP_LATEST), keepLatest ? 1 : 0)) {
    const [, typed, value] = /^([^=]*)=(.*)$/s.exec(limit) ?? [];
    const name = NAMES.find((name) => name === typed);
    if (name === undefined || texts[name] !== undefined) {
      throw new UsageError(
        `--retain takes limits such as older-than=7d,keep=100000,max-bytes=1G, each once at most; not ${
          JSON.stringify(policy)
        }`,
      );
    }
    texts[name] = value;
  }
  if (keepLatest && words.length === 1) {
    throw new UsageError("--retain keep-latest removes nothing: add a limit, such as older-than=7d,keep-latest");
  }
  return { path, limits: { ...parseLimits(texts, "--retain "), keepLatest } };
}
