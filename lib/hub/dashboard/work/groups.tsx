/**
 * The work groups: how many jobs each has, in which state, and how old the oldest is. A click on a group opens its jobs.
 *
 * @module
 */
import { useEffect, useState } from "preact/hooks";
import { limitsText } from "../../../work/format.ts";
import type { GroupStatus } from "../../../work/work.ts";
import { usePoll } from "../poll.ts";
import { DoneRates } from "../rates.ts";
import { connection } from "../state.ts";
import { Name, Panel } from "../widgets/controls.tsx";
import { Scroller } from "../widgets/scroller.tsx";
import { ageText, countText, rateText } from "../words.ts";
import { changes } from "./actions.ts";
import { GroupDialog } from "./group_dialog.tsx";

/** Time between two requests for the groups, in milliseconds: once there are some, and while there are none. */
const LOOK_MS = 2000;
const FIRST_LOOK_MS = 5000;

const rates = new DoneRates();

/** A group, and the jobs a second that its workers acknowledge. */
type RatedGroup = GroupStatus & { readonly doneRate: number };

async function listGroups(): Promise<RatedGroup[]> {
  const groups = await connection.groups.list();
  return groups.map((group) => ({ ...group, doneRate: rates.add(group.name, group.done, performance.now()) }));
}

/** The panel of the groups, if there are any. */
export function Groups() {
  const { value: groups = [] } = usePoll(listGroups, ({ length }) => length ? LOOK_MS : FIRST_LOOK_MS, [changes.value]);
  const [openName, setOpenName] = useState<string>();
  const open = groups.find(({ name }) => name === openName);
  // The dialog of a deleted group stays closed if the group is created again.
  useEffect(() => setOpenName((name) => groups.find((group) => group.name === name)?.name), [groups]);
  if (groups.length === 0) return null;
  return (
    <Panel id="groups" title="Work groups" bar={<span class="note">Choose one to see its jobs</span>}>
      <Scroller id="groups" label="Work groups. Arrow keys walk through them, Enter opens the jobs of one.">
        <table>
          <thead>
            <tr>
              <th>Group</th>
              <th class="limits">Limits</th>
              <th class="number">Waiting</th>
              <th class="number minor">Running</th>
              <th class="number minor">Retrying</th>
              <th class="number">Dead</th>
              <th class="number rate" title="acknowledged jobs a second, over the last ten seconds">Done/s</th>
              <th class="number" title="age of the oldest event that is not done">Oldest</th>
            </tr>
          </thead>
          <tbody id="groups">
            {groups.map((group) => <Row key={group.name} group={group} onOpen={() => setOpenName(group.name)} />)}
          </tbody>
        </table>
      </Scroller>
      {open && <GroupDialog group={open} onClose={() => setOpenName(undefined)} />}
    </Panel>
  );
}

function Row({ group, onOpen }: { group: RatedGroup; onOpen(): void }) {
  const { name, jobs, oldest, paused, doneRate } = group;
  return (
    <tr onClick={onOpen}>
      <th scope="row">
        <button type="button" tabindex={-1} aria-label={name} aria-haspopup="dialog">
          <Name name={name} />
        </button>
      </th>
      <td class={paused ? "cut warn" : "cut note"}>{limitsText(group)}</td>
      <td class="number">{countText(jobs.waiting)}</td>
      <td class="number minor">{countText(jobs.running)}</td>
      <td class="number minor">{countText(jobs.retrying)}</td>
      <td class="number">{jobs.dead === 0 ? 0 : <b class="bad">{countText(jobs.dead)}</b>}</td>
      <td class="number rate">{rateText(doneRate)}</td>
      <td class="number">{oldest && ageText(oldest)}</td>
    </tr>
  );
}
