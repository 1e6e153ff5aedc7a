/**
 * {@linkcode Spoke}, the client of a hub. It uses only what browsers have, so it also runs in Node (22 and later), Bun
 * and Deno.
 *
 * ```ts ignore
 * import { Spoke } from "@ollie/ollie/spoke";
 *
 * const spoke = new Spoke("ws://127.0.0.1:8080/"); // the default of `ollie hub`
 * spoke.addEventListener("message.>", ({ topic, detail }) => console.log(topic, detail));
 * await spoke.publish("message.sent:conv-123", { text: "hello" });
 * ```
 *
 * @module
 */
export * from "./without_jobs.ts";
export { formatPermissions, type TokenPermissions, type TopicPermissions } from "./permissions.ts";
// This `Spoke` replaces the smaller one of `without_jobs.ts`.
export { type DeclaredJob, type JobFilter, type SelectedJob, Spoke, SpokeJob, type TypeMatch } from "./full_spoke.ts";
export type { BaseSpoke } from "./spoke.ts";
export { type EventHeaders, type EventParts, RawEvent } from "../core/event/event.ts";
export { JobCancelledError, RawJob } from "../core/work/job.ts";
export type { JobAction, JobAnswer, JobLease, JobOutput, JobOwner } from "../core/work/job.ts";
export type { GroupSettings, Jobs, Rate, RawWorkOptions, WorkOrder } from "../core/work/work.ts";
export type { JobHandler, JobWorker, JobWorkerOptions } from "../core/work/work.ts";
export type { Attempt, JobDetails, JobState, JobStatus } from "../core/work/work.ts";
