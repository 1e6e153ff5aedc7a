/// <reference lib="dom" />
/**
 * The dialog of one work group: its newest jobs by state, one of them in full, and the actions of an operator.
 *
 * @module
 */
import { millisecondsOf } from "../../../bus/event/time.ts";
import { type GroupStatus, JOB_STATES, type JobState, type JobStatus } from "../../../bus/work.ts";
import { limitsText, RECENT_STATES } from "../../../bus/work_words.ts";
import { messageOf } from "../../../internal/errors.ts";
import type { HubGroups } from "../../client/hub_groups.ts";
import { drawRows, onRowClick, part, setName, setText, walkWithArrows } from "../elements.ts";
import { Poll } from "../poll.ts";
import { clockText, countText, things } from "../words.ts";
import { JobView, setState } from "./job_view.ts";

/** Maximum number of jobs in the list. */
const MAX_JOBS = 100;

/** Time between two requests for the jobs, in milliseconds. */
const LOOK_MS = 1000;

/** The actions on jobs, with the words that report them. */
const CHANGES = { cancel: "cancelled", retry: "to be tried again", drop: "dropped" } as const;
type Change = keyof typeof CHANGES;

const dialog = part("group", HTMLDialogElement);
const states = part("job-states", HTMLFieldSetElement);
const scroller = part("jobs-scroller", HTMLElement);
const list = part("jobs", HTMLOListElement);
const listNote = part("jobs-note", HTMLElement);
const note = part("group-note", HTMLElement);
const pause = part("group-pause", HTMLButtonElement);

/** The dialog. While it is open, it asks the hub for the jobs. */
export class GroupDialog {
  readonly #poll = new Poll(() => this.#look());
  readonly #groupsOf: () => HubGroups;
  readonly #onChange: () => void;
  readonly #job: JobView;
  /** The group; `undefined` while the dialog is closed. */
  #group: GroupStatus | undefined;
  /** The state of the listed jobs; `undefined` for the recent ones. */
  #state: JobState | undefined;

  /**
   * @param groupsOf returns the groups of the hub
   * @param onChange is called when the user has changed the group or its jobs. It calls {@linkcode update}
   */
  constructor(groupsOf: () => HubGroups, onChange: () => void) {
    this.#groupsOf = groupsOf;
    this.#onChange = onChange;
    this.#job = new JobView(groupsOf);
    const onClick = (id: string, listener: () => void) => part(id, HTMLElement).addEventListener("click", listener);
    onClick("group-close", () => dialog.close());
    onClick("group-pause", () => this.#togglePause());
    for (const action of ["retry", "drop"] as const) onClick(`${action}-all`, () => this.#change(action));
    for (const action of ["cancel", "retry", "drop"] as const) {
      onClick(`job-${action}`, () => this.#job.id !== undefined && this.#change(action, [this.#job.id]));
    }
    states.addEventListener("change", () => this.#listChosenState());
    onRowClick(list, (id) => this.#choose(id));
    walkWithArrows(scroller, "li button");
    dialog.addEventListener("close", () => {
      // The event comes late, so the user may have opened the dialog again.
      if (dialog.open) return;
      this.#group = undefined;
      this.#poll.end();
      this.#job.hide();
    });
  }

  /** Opens the dialog with the recent jobs of a group. */
  open(group: GroupStatus): void {
    this.#draw(group);
    part("state-recent", HTMLInputElement).checked = true;
    setText(note, "");
    dialog.showModal();
    this.#listChosenState();
  }

  /** Shows the present status of the group, and closes the dialog if the group has been deleted. */
  update(groups: ReadonlyMap<string, GroupStatus>): void {
    if (this.#group === undefined) return;
    const group = groups.get(this.#group.name);
    if (group === undefined) dialog.close();
    else this.#draw(group);
  }

  #draw(group: GroupStatus): void {
    this.#group = group;
    const facts = [group.filters.join(" "), things(group.workers, "worker"), limitsText(group)];
    setText(part("group-title", HTMLElement), group.name);
    setText(part("group-facts", HTMLElement), facts.filter((fact) => fact !== "").join(" · "));
    setText(pause, group.paused ? "Resume" : "Pause");
    pause.classList.toggle("primary", group.paused);
    for (const [state, count] of Object.entries(group.jobs)) {
      setText(part(`count-${state}`, HTMLElement), count === 0 ? "" : countText(count));
    }
    part("dead-tools", HTMLElement).hidden = this.#state !== "dead" || group.jobs.dead === 0;
  }

  #listChosenState(): void {
    this.#state = JOB_STATES.find((state) => states.querySelector(`[value=${state}]:checked`));
    if (this.#group !== undefined) this.#draw(this.#group);
    this.#job.hide();
    list.replaceChildren();
    setText(listNote, "");
    this.#poll.end();
    this.#poll.begin();
  }

  /** Asks for the jobs. Returns the time until the next request. */
  async #look(): Promise<number> {
    const [name, state] = [this.#group?.name, this.#state];
    if (name === undefined) return LOOK_MS;
    const jobs = await this.#groupsOf().newestJobs(name, state ? [state] : RECENT_STATES, MAX_JOBS).catch(messageOf);
    if (name !== this.#group?.name || state !== this.#state) return LOOK_MS;
    if (typeof jobs === "string") setText(listNote, jobs);
    else this.#drawJobs(jobs);
    return LOOK_MS;
  }

  #drawJobs(jobs: readonly JobStatus[]): void {
    drawRows(list, new Map(jobs.map((job) => [job.id, job])), drawRow);
    const ifFull = jobs.length === MAX_JOBS ? `These are the newest ${MAX_JOBS}. “ollie jobs list” has all.` : "";
    setText(listNote, jobs.length === 0 ? `No ${this.#state ?? "recent"} jobs.` : ifFull);
    this.#choose(this.#job.id ?? jobs.at(0)?.id);
  }

  #choose(id: string | undefined): void {
    if (id !== undefined && this.#group !== undefined) this.#job.show(this.#group.name, id);
    for (const row of list.querySelectorAll("li")) {
      row.firstElementChild?.setAttribute("aria-current", String(row.dataset.key === id));
    }
  }

  #togglePause(): Promise<void> {
    return this.#act(async (groups, { name, paused }) => {
      await (paused ? groups.resume(name) : groups.pause(name));
      return paused ? "Resumed" : "Paused: running jobs go on";
    });
  }

  /** Changes some jobs, or all dead ones. */
  #change(action: Change, ids?: readonly string[]): Promise<void> {
    // The button is about to be hidden, and the focus would be lost with it.
    scroller.focus();
    return this.#act(async (groups, { name }) => {
      const count = await (action === "cancel" ? groups.cancel(name, ids ?? []) : groups[action](name, ids));
      if (action === "drop") this.#job.hide();
      return `${things(count, "job")} ${CHANGES[action]}`;
    });
  }

  /** Sends a request for the group, and shows the text that it returns, or its error. */
  async #act(request: (groups: HubGroups, group: GroupStatus) => Promise<string>): Promise<void> {
    if (this.#group === undefined) return;
    setText(note, await request(this.#groupsOf(), this.#group).catch(messageOf));
    this.#onChange();
    this.#poll.now();
    this.#job.poll.now();
  }
}

function drawRow(row: HTMLElement, { time, topic, state, failures, reason = "" }: JobStatus): void {
  const [stateCell, topicCell, timeCell, reasonCell] = row.querySelectorAll<HTMLElement>("button > span");
  setState(stateCell, state);
  setName(topicCell, topic);
  setText(timeCell, clockText(millisecondsOf(time), Date.now()));
  const parts = [failures > 0 && things(failures, "failure"), ...reason.split("\n")];
  setText(reasonCell, parts.filter(Boolean).join(": "));
}
