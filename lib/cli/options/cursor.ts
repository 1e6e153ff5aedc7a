/**
 * The options for a cursor, which `ollie sub`, `ollie events` and `ollie link` share.
 *
 * @module
 */
import type { RawSubscribeOptions } from "../../core/bus/bus.ts";
import { UsageError } from "../errors.ts";

/** The option that lets a cursor take further filters. */
export const WIDEN_CURSOR_OPTION = {
  "widen-cursor": {
    help: "let the cursor take filters that it has not had; their events before its position are skipped",
  },
} as const;

/** The given options for a cursor. */
export interface CursorFlags {
  readonly cursor: string | undefined;
  readonly "widen-cursor": boolean;
}

/**
 * Converts the options for a cursor to those of a subscription.
 *
 * @throws {UsageError} If the cursor has no name.
 */
export function parseCursor(
  { cursor, "widen-cursor": widenCursor }: CursorFlags,
): Pick<RawSubscribeOptions, "cursor" | "widenCursor"> {
  if (cursor === "") throw new UsageError("--cursor needs the name of a file");
  if (widenCursor && cursor === undefined) throw new UsageError("--widen-cursor needs --cursor FILE");
  return { cursor, widenCursor };
}
