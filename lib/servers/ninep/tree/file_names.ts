/**
 * The names of the files and directories that a 9P server has, in the order in which it lists them.
 *
 * @module
 */

/** The names of the files. Add a new file at the end, since its index is a part of its qid. */
export const FILE_NAMES = [
  "event",
  "event.json",
  "pub",
  "pub.json",
  "stats",
  "id",
  "topics",
  "log",
  "work",
  "error",
  "capabilities",
] as const;

/** A name in {@linkcode FILE_NAMES}. */
export type FileName = typeof FILE_NAMES[number];
