/**
 * The work groups: how many jobs each has, in which state, and how old the oldest is. A click on a group opens its
 * jobs.
 *
 * @module
 */
import { formatGroupLimits } from "../../core/work/format.ts";
import type { GroupStatus } from "../../core/work/work.ts";
import { hasCode } from "../../platform/runtime/errors.ts";
import { navigate, view } from "../events/view.ts";
import { formatAge, formatCount, formatRate } from "../format.ts";
import { usePoll } from "../poll.ts";
import { CompletionRates } from "../rates.ts";
import { connection, trouble } from "../state.ts";
import { LoadNote } from "../status.tsx";
import { actionCount } from "../widgets/action.tsx";
import { NameCell, Panel } from "../widgets/controls.tsx";
import { Scroller, useStableRows } from "../widgets/scroller.tsx";
import { GroupDialog, MissingGroupDialog } from "./group_dialog.tsx";

/** Time between two requests for the groups, in milliseconds: once there are some, and while there are none. */
const POLL_INTERVAL_MS = 2000;
const IDLE_POLL_INTERVAL_MS = 5000;

const rates = new CompletionRates();

/** A group, and the jobs a second that its workers acknowledge. */
type GroupWithRate = GroupStatus & { readonly doneRate: number | undefined };

async function listGroups(): Promise<GroupWithRate[]> {
  const groups = await connection.groups.list().catch((error) =>
    hasCode(error, "unsupported") ? [] : Promise.reject(error)
  );
  return groups.map((group) => ({ ...group, doneRate: rates.add(group.name, group.done, performance.now()) }));
}

/** The panel of the groups, if there are any, and the dialog of the group that the URL names. */
export function Groups() {
  const openName = view.value.group;
  const { value: groups, error } = usePoll(
    listGroups,
    ({ length }) => length ? POLL_INTERVAL_MS : IDLE_POLL_INTERVAL_MS,
    { refreshOn: [actionCount.value, openName] },
  );
  const openGroup = groups?.find(({ name }) => name === openName);
  return (
    <>
      <GroupTable groups={groups ?? []} error={error} />
      {openGroup && <GroupDialog key={openName} group={openGroup} />}
      {openName && !openGroup && <MissingGroupDialog name={openName} isLoading={!groups} error={error} />}
    </>
  );
}

function GroupTable({ groups, error }: { groups: readonly GroupWithRate[]; error: string | undefined }) {
  const rows = useStableRows("groups", groups, "name");
  if (rows.length === 0 && (error === undefined || trouble.value !== undefined)) return null;
  return (
    <Panel
      id="groups"
      title="Work groups"
      toolbar={<span class="note">Click on a group to see its jobs and workers</span>}
    >
      <Scroller id="groups" label="Work groups. Use the arrow keys to move; Enter opens a group.">
        <table>
          <thead>
            <tr>
              <th>Group</th>
              <th class="limits" title="Rate limit and concurrency limit">Limits</th>
              <th class="number minor">Workers</th>
              <th class="number">Waiting</th>
              <th class="number minor">Running</th>
              <th class="number minor">Retrying</th>
              <th class="number" title="Dead letters: failed jobs that are no longer retried">Dead</th>
              <th class="number rate" title="Jobs done per second, averaged over 10 seconds">Done/s</th>
              <th class="number" title="Age of the oldest job that is waiting, running or retrying">Oldest</th>
            </tr>
          </thead>
          <tbody id="groups">{rows.map(({ row, isGone }) => <Row key={row.name} group={row} isGone={isGone} />)}</tbody>
        </table>
        <LoadNote id="groups-note" error={error} />
      </Scroller>
    </Panel>
  );
}

function Row({ group, isGone }: { group: GroupWithRate; isGone: boolean }) {
  const { name, workers, jobs, oldest, paused, doneRate } = group;
  return (
    <tr class={isGone ? "gone" : undefined} onClick={() => navigate({ group: name })}>
      <NameCell name={name} aria-haspopup="dialog" />
      <td class={paused ? "limits cut warn" : "limits cut note"}>{formatGroupLimits(group)}</td>
      <td class="number minor worker-count">{workers === 0 ? <b class="warn">0</b> : formatCount(workers)}</td>
      <td class="number">{formatCount(jobs.waiting)}</td>
      <td class="number minor">{formatCount(jobs.running)}</td>
      <td class="number minor">{formatCount(jobs.retrying)}</td>
      <td class="number">{jobs.dead === 0 ? 0 : <b class="bad">{formatCount(jobs.dead)}</b>}</td>
      <td class="number rate">{doneRate !== undefined && formatRate(doneRate)}</td>
      <td class="number">{oldest && formatAge(oldest)}</td>
    </tr>
  );
}
