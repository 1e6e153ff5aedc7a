/**
 * The work groups: how many jobs each has, in which state, and how old the oldest is. A click on a group opens its
 * jobs.
 *
 * @module
 */
import { useEffect, useState } from "preact/hooks";
import { formatGroupLimits } from "../../core/work/format.ts";
import type { GroupStatus } from "../../core/work/work.ts";
import { formatAge, formatCount, formatRate } from "../format.ts";
import { usePoll } from "../poll.ts";
import { CompletionRates } from "../rates.ts";
import { connection } from "../state.ts";
import { Panel, TruncatedName } from "../widgets/controls.tsx";
import { Scroller } from "../widgets/scroller.tsx";
import { actionCount } from "./actions.ts";
import { GroupDialog } from "./group_dialog.tsx";

/** Time between two requests for the groups, in milliseconds: once there are some, and while there are none. */
const POLL_INTERVAL_MS = 2000;
const IDLE_POLL_INTERVAL_MS = 5000;

const rates = new CompletionRates();

/** A group, and the jobs a second that its workers acknowledge. */
type GroupWithRate = GroupStatus & { readonly doneRate: number };

async function listGroups(): Promise<GroupWithRate[]> {
  const groups = await connection.groups.list();
  return groups.map((group) => ({ ...group, doneRate: rates.add(group.name, group.done, performance.now()) }));
}

/** The panel of the groups, if there are any. */
export function Groups() {
  const { value: groups = [] } = usePoll(
    listGroups,
    ({ length }) => length ? POLL_INTERVAL_MS : IDLE_POLL_INTERVAL_MS,
    [actionCount.value],
  );
  const [openName, setOpenName] = useState<string>();
  const openGroup = groups.find(({ name }) => name === openName);
  // The dialog of a deleted group stays closed if the group is created again.
  useEffect(() => setOpenName((name) => groups.find((group) => group.name === name)?.name), [groups]);
  if (groups.length === 0) return null;
  return (
    <Panel id="groups" title="Work groups" toolbar={<span class="note">Choose one to see its jobs</span>}>
      <Scroller id="groups" label="Work groups. Arrow keys walk through them, Enter opens the jobs of one.">
        <table>
          <thead>
            <tr>
              <th>Group</th>
              <th class="limits">Limits</th>
              <th class="number minor">Workers</th>
              <th class="number">Waiting</th>
              <th class="number minor">Running</th>
              <th class="number minor">Retrying</th>
              <th class="number">Dead</th>
              <th class="number rate" title="acknowledged jobs a second, over the last ten seconds">Done/s</th>
              <th class="number" title="age of the oldest event that is not done">Oldest</th>
            </tr>
          </thead>
          <tbody id="groups">
            {groups.map((group) => (
              <Row
                key={group.name}
                group={group}
                onOpen={() => setOpenName(group.name)}
              />
            ))}
          </tbody>
        </table>
      </Scroller>
      {openGroup && (
        <GroupDialog
          group={openGroup}
          onClose={() => setOpenName(undefined)}
        />
      )}
    </Panel>
  );
}

function Row({ group, onOpen }: { group: GroupWithRate; onOpen(): void }) {
  const { name, workers, jobs, oldest, paused, doneRate } = group;
  return (
    <tr onClick={onOpen}>
      <th scope="row">
        <button type="button" tabindex={-1} aria-label={name} aria-haspopup="dialog">
          <TruncatedName name={name} />
        </button>
      </th>
      <td class={paused ? "cut warn" : "cut note"}>{formatGroupLimits(group)}</td>
      <td class="number minor worker-count">{workers === 0 ? <b class="warn">0</b> : formatCount(workers)}</td>
      <td class="number">{formatCount(jobs.waiting)}</td>
      <td class="number minor">{formatCount(jobs.running)}</td>
      <td class="number minor">{formatCount(jobs.retrying)}</td>
      <td class="number">{jobs.dead === 0 ? 0 : <b class="bad">{formatCount(jobs.dead)}</b>}</td>
      <td class="number rate">{formatRate(doneRate)}</td>
      <td class="number">{oldest && formatAge(oldest)}</td>
    </tr>
  );
}
