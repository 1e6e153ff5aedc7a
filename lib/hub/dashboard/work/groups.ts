/// <reference lib="dom" />
/**
 * The work groups: how many jobs each has, in which state, and how old the oldest is. A click on a group opens its jobs.
 *
 * @module
 */
import { millisecondsOf } from "../../../bus/event/time.ts";
import type { GroupStatus } from "../../../bus/work.ts";
import { limitsText } from "../../../bus/work_words.ts";
import type { HubGroups } from "../../client/hub_groups.ts";
import { drawRows, onRowClick, part, setName, setText, walkWithArrows } from "../elements.ts";
import { Poll } from "../poll.ts";
import { DoneRates } from "../rates.ts";
import { agoText, countText, rateText } from "../words.ts";
import { GroupDialog } from "./group_dialog.ts";

/** Time between two requests for the groups, in milliseconds: once there are some, and while there are none. */
const LOOK_MS = 2000;
const FIRST_LOOK_MS = 5000;

const panel = part("groups-panel", HTMLElement);
const body = part("groups", HTMLTableSectionElement);

/** The panel of the groups. It is hidden as long as there are none. */
export class GroupPanel {
  /** Asks for the groups. */
  readonly poll = new Poll(() => this.#look());
  readonly #groupsOf: () => HubGroups;
  readonly #rates = new DoneRates();
  readonly #dialog: GroupDialog;
  #groups: ReadonlyMap<string, GroupStatus> = new Map();

  /** @param groupsOf returns the groups of the hub, for the user's present token */
  constructor(groupsOf: () => HubGroups) {
    this.#groupsOf = groupsOf;
    this.#dialog = new GroupDialog(groupsOf, () => this.poll.now());
    onRowClick(body, (name) => {
      const group = this.#groups.get(name);
      if (group !== undefined) this.#dialog.open(group);
    });
    walkWithArrows(part("groups-scroller", HTMLElement), "tbody button");
  }

  /** Asks for the groups. Returns the time until the next request. */
  async #look(): Promise<number> {
    // The connection reports what is wrong with the hub.
    const groups = await this.#groupsOf().list().catch(() => undefined);
    if (groups !== undefined) this.#draw(groups);
    return panel.hidden ? FIRST_LOOK_MS : LOOK_MS;
  }

  #draw(groups: readonly GroupStatus[]): void {
    this.#groups = new Map(groups.map((group) => [group.name, group]));
    panel.hidden = groups.length === 0;
    drawRows(body, this.#groups, (row, group) => this.#drawRow(row, group));
    this.#dialog.update(this.#groups);
  }

  #drawRow(row: HTMLElement, group: GroupStatus): void {
    const { name, jobs, oldest, done, paused } = group;
    const [button, ...cells] = row.querySelectorAll<HTMLElement>("button, td");
    setName(button, name);
    const counts = [jobs.waiting, jobs.running, jobs.retrying, jobs.dead].map(countText);
    const rate = rateText(this.#rates.add(name, done, performance.now()));
    const age = oldest === undefined ? "" : agoText(Date.now() - millisecondsOf(oldest));
    [limitsText(group), ...counts, rate, age].forEach((text, at) => setText(cells[at], text));
    row.classList.toggle("has-dead", jobs.dead > 0);
    row.classList.toggle("paused", paused);
  }
}
