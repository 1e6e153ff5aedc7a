/**
 * The retentions that run in this thread. `startRetention` takes a path, so a bus finds those of its directory here.
 *
 * @module
 */
import type { PinnedPath } from "../../../platform/files/pinned_path.ts";
import type { Retention } from "../../store/retention/retention.ts";

/** The retentions by their directories. Each has a path object of its own. */
export const runningRetentions: Map<PinnedPath, Retention> = new Map();
