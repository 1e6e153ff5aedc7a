/**
 * A job that a worker on Redis has claimed. It turns the worker's answer into an outcome for the group.
 *
 * @module
 */
import { type JobAnswer, JobCancelledError, type JobOwner } from "../../../bus/job.ts";
import { delayAfterFailure, type WorkOptions } from "../../../bus/work.ts";
import { lostJob, NEVER_MS } from "../../../work/engines.ts";
import type { JobRecord } from "./consumer_group.ts";

/** The state of an attempt, as the group takes it. A failed job without `delayMs` is dead. */
export type Outcome = "running" | "done" | (Omit<JobRecord, "topic"> & { readonly delayMs?: number });

/** The worker of a job. */
export interface JobHolder {
  /** Name of its group. */
  readonly group: string;
  readonly options: WorkOptions;
  /** Sends the outcomes of its jobs to the group. */
  wake(): void;
}

/** One attempt of a job. */
export class ClaimedJob implements JobOwner {
  readonly #holder: JobHolder;
  readonly #id: string;
  readonly #record: JobRecord;
  readonly #stop = new AbortController();
  #outcome: Outcome = "running";
  #isLost = false;
  #recorded: PromiseWithResolvers<void> | undefined;

  /**
   * @param holder the worker
   * @param id id of the event
   * @param record the earlier attempts
   */
  constructor(holder: JobHolder, id: string, record: JobRecord) {
    this.#holder = holder;
    this.#id = id;
    this.#record = record;
  }

  get group(): string {
    return this.#holder.group;
  }

  get attempt(): number {
    return this.#record.failures + 1;
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** The state that the group is to record. */
  get outcome(): Outcome {
    return this.#outcome;
  }

  answer(answer: JobAnswer): Promise<void> {
    if (this.#isLost) return Promise.reject(lostJob("answer", this.group, this.#id));
    this.#recorded = Promise.withResolvers();
    this.#end(this.#outcomeOf(answer));
    return this.#recorded.promise;
  }

  /** The worker renews one lease for all its jobs. */
  extend(): Promise<void> {
    return this.#isLost ? Promise.reject(lostJob("extend", this.group, this.#id)) : Promise.resolve();
  }

  /** Reports that the group has recorded the outcome. */
  confirm(): void {
    this.#isLost = true;
    this.#recorded?.resolve();
  }

  /** Makes the job dead without this attempt, because the vanished workers have used up its attempts. */
  bury(): void {
    const { failures, reason } = this.#record;
    this.#end({ failures, reason });
  }

  /** Asks the worker to stop, because an operator has cancelled the job. */
  cancel(): void {
    this.#stop.abort(new JobCancelledError(this.#id));
  }

  /** Takes the job from the worker, unless it has an answer. Others get it after the time to stop. */
  giveBack(): void {
    if (this.#outcome !== "running") return;
    this.#end(this.#outcomeOf({ type: "release", delayMs: this.#holder.options.graceMs }));
    this.lose();
  }

  /** Takes the job from the worker. An answer that the group has not recorded fails. */
  lose(): void {
    this.#isLost = true;
    this.#recorded?.reject(lostJob("answer", this.group, this.#id));
    this.#stop.abort();
  }

  #end(outcome: Outcome): void {
    this.#outcome = outcome;
    this.#holder.wake();
  }

  #outcomeOf(answer: JobAnswer): Outcome {
    const { failures, reason } = this.#record;
    if (answer.type === "done") return "done";
    if (answer.type === "release") return { failures, reason, delayMs: wholeDelay(answer.delayMs ?? 0) };
    const failed = { failures: failures + 1, reason: answer.reason };
    const backoffMs = delayAfterFailure(failed.failures, this.#holder.options);
    if (answer.type === "fail" || backoffMs === undefined) return failed;
    return { ...failed, delayMs: wholeDelay(answer.delayMs ?? backoffMs) };
  }
}

/** JSON has neither `Infinity` nor `NaN`. */
function wholeDelay(delayMs: number): number {
  return delayMs > 0 ? Math.ceil(Math.min(delayMs, NEVER_MS)) : 0;
}
