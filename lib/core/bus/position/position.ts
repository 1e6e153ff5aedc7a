/**
 * A position: where a subscriber is in a bus's order of events, so that it can resume there.
 *
 * @module
 */

/**
 * An offset in the order in which events arrived on a bus. It is a short text without white space that names no topic.
 * Only the backend that made it can read it. All other code stores it, and hands it back as `{ after: position }`.
 */
export type Position = string;

/** Where a subscription begins, as {@linkcode RawSubscribeOptions.from} describes it. */
export type StartPosition =
  | "now"
  | "start"
  | "latest"
  | "retained"
  | { readonly after: string }
  | { readonly last: number; readonly before?: string | undefined }
  | { readonly since: string };
