/// <reference lib="dom" />
/**
 * The work groups: how many jobs each has, in which state, and how old the oldest is. A click on a group shows its dead
 * jobs.
 *
 * @module
 */
import { millisecondsOf } from "../../bus/event/time.ts";
import type { GroupStatus, JobStatus } from "../../bus/work.ts";
import { messageOf } from "../../internal/errors.ts";
import type { HubGroups } from "../client/hub_groups.ts";
import { arrange, made, part, setName, setText, walkWithArrows } from "./elements.ts";
import { Poll } from "./poll.ts";
import { DoneRates } from "./rates.ts";
import { agoText, clockText, countText, rateText, things } from "./words.ts";

/** Time between two requests for the groups, in milliseconds: once there are some, and while there are none. */
const LOOK_MS = 2000;
const FIRST_LOOK_MS = 5000;

/** Classes of the cells after the name. A phone has no room for the minor ones. */
const CELLS = ["number", "number minor", "number minor", "number dead", "number rate", "number"];

const panel = part("groups-panel", HTMLElement);
const body = part("groups", HTMLTableSectionElement);

/** The panel of the groups. It is hidden as long as there are none. */
export class GroupPanel {
  /** Asks for the groups. */
  readonly poll = new Poll(() => this.#look());
  readonly #groupsOf: () => HubGroups;
  readonly #rates = new DoneRates();
  readonly #dead: DeadLetterPanel;
  readonly #rows = new Map<string, HTMLTableRowElement>();

  /** @param groupsOf returns the groups of the hub, for the user's present token */
  constructor(groupsOf: () => HubGroups) {
    this.#groupsOf = groupsOf;
    this.#dead = new DeadLetterPanel(groupsOf, () => this.poll.now());
    body.addEventListener("click", ({ target }) => {
      const name = target instanceof Element ? target.closest("tr")?.querySelector("button")?.textContent : undefined;
      if (name) this.#choose(name === this.#dead.group ? undefined : name);
    });
    walkWithArrows(part("groups-scroller", HTMLElement), "tbody button");
  }

  #choose(group: string | undefined): void {
    this.#dead.show(group);
    for (const [name, row] of this.#rows) {
      row.querySelector("button")?.setAttribute("aria-pressed", String(name === group));
    }
  }

  /** Asks for the groups. Returns the time until the next request. */
  async #look(): Promise<number> {
    // The connection reports what is wrong with the hub.
    const groups = await this.#groupsOf().list().catch(() => undefined);
    if (groups !== undefined) this.#draw(groups);
    return panel.hidden ? FIRST_LOOK_MS : LOOK_MS;
  }

  #draw(groups: readonly GroupStatus[]): void {
    panel.hidden = groups.length === 0;
    const names = new Set(groups.map(({ name }) => name));
    for (const [name, row] of this.#rows) {
      if (names.has(name)) continue;
      row.remove();
      this.#rows.delete(name);
    }
    if (this.#dead.group !== undefined && !names.has(this.#dead.group)) this.#choose(undefined);
    const rows = groups.map((group) => {
      const row = this.#rows.get(group.name) ?? newRow(group);
      this.#rows.set(group.name, row);
      drawRow(row, group, this.#rates.add(group.name, group.done, performance.now()));
      return row;
    });
    arrange(body, rows);
    const chosen = groups.find(({ name }) => name === this.#dead.group);
    if (chosen !== undefined) this.#dead.update(chosen.jobs.dead);
  }
}

function newRow({ name, filters }: GroupStatus): HTMLTableRowElement {
  const row = made("tr");
  const header = made("th");
  header.scope = "row";
  const button = made("button");
  setName(button, name);
  button.type = "button";
  button.tabIndex = -1;
  button.title = `${name}: ${filters.join(" ")}`;
  button.setAttribute("aria-pressed", "false");
  header.append(button);
  row.append(header, ...CELLS.map((className) => made("td", className)));
  return row;
}

function drawRow(row: HTMLTableRowElement, { jobs, oldest }: GroupStatus, rate: number): void {
  const age = oldest === undefined ? "" : agoText(Date.now() - millisecondsOf(oldest));
  const texts = [jobs.waiting, jobs.running, jobs.retrying, jobs.dead].map(countText);
  [...texts, rateText(rate), age].forEach((text, at) => setText(row.cells[at + 1], text));
  row.classList.toggle("has-dead", jobs.dead > 0);
}

/** Maximum number of jobs in the list. */
const MAX_JOBS = 100;

const deadPanel = part("dead-panel", HTMLElement);
const title = part("dead-title", HTMLElement);
const list = part("dead", HTMLOListElement);
const note = part("groups-note", HTMLElement);
const retryAll = part("retry-all", HTMLButtonElement);
const dropAll = part("drop-all", HTMLButtonElement);

/** The list of dead jobs. */
class DeadLetterPanel {
  /** Name of the group; `undefined` while the list is hidden. */
  group: string | undefined;
  readonly #groupsOf: () => HubGroups;
  readonly #onChange: () => void;
  /** The rows by the ids of their events. */
  readonly #rows = new Map<string, HTMLLIElement>();

  /**
   * @param groupsOf returns the groups of the hub
   * @param onChange is called when the user has changed jobs or chosen a group. It calls {@linkcode update}
   */
  constructor(groupsOf: () => HubGroups, onChange: () => void) {
    this.#groupsOf = groupsOf;
    this.#onChange = onChange;
    retryAll.addEventListener("click", () => this.#change("retry"));
    dropAll.addEventListener("click", () => this.#change("drop"));
  }

  /** Shows the jobs of another group, or hides the list. */
  show(group: string | undefined): void {
    this.group = group;
    deadPanel.hidden = true;
    this.#draw([]);
    setText(note, "");
    if (group !== undefined) this.#onChange();
  }

  /**
   * Shows the present jobs.
   *
   * @param count number of dead jobs of the group
   */
  async update(count: number): Promise<void> {
    const { group } = this;
    if (group === undefined) return;
    const jobs = count === 0 ? [] : await this.#groupsOf().jobs(group, ["dead"], MAX_JOBS).catch(() => undefined);
    if (jobs === undefined || this.group !== group) return;
    const shown = count > jobs.length ? `; ${countText(jobs.length)} shown` : "";
    setText(title, count === 0 ? `${group} has no dead jobs` : `${things(count, "dead job")} of ${group}${shown}`);
    retryAll.hidden = dropAll.hidden = list.hidden = count === 0;
    this.#draw(jobs);
    deadPanel.hidden = false;
  }

  #draw(jobs: readonly JobStatus[]): void {
    const ids = new Set(jobs.map(({ id }) => id));
    for (const [id, row] of this.#rows) {
      if (ids.has(id)) continue;
      row.remove();
      this.#rows.delete(id);
    }
    const rows = jobs.map((job) => {
      const row = this.#rows.get(job.id) ?? this.#newRow(job);
      this.#rows.set(job.id, row);
      return row;
    });
    arrange(list, rows);
  }

  #newRow({ id, topic, time, failures, reason }: JobStatus): HTMLLIElement {
    const row = made("li", "job");
    const name = made("span", "topic");
    setName(name, topic);
    const text = made("span", "reason", reason ?? "");
    text.title = reason ?? "";
    row.append(
      made("span", "time", clockText(millisecondsOf(time), Date.now())),
      name,
      made("span", "note", things(failures, "attempt")),
      text,
      this.#button("Retry", "retry", id, topic),
      this.#button("Drop", "drop", id, topic),
    );
    return row;
  }

  #button(text: string, action: "retry" | "drop", id: string, topic: string): HTMLButtonElement {
    const button = made("button", "", text);
    button.type = "button";
    button.setAttribute("aria-label", `${text} ${topic}`);
    button.addEventListener("click", () => this.#change(action, [id]));
    return button;
  }

  async #change(action: "retry" | "drop", ids?: readonly string[]): Promise<void> {
    const { group } = this;
    if (group === undefined) return;
    try {
      const count = await this.#groupsOf()[action](group, ids);
      setText(note, `${things(count, "job")} ${action === "retry" ? "to be tried again" : "dropped"}`);
    } catch (error) {
      setText(note, messageOf(error));
    }
    this.#onChange();
  }
}
