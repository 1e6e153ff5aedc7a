/**
 * The work groups: how many jobs each has, in which state, and how old the oldest is. A click on a group opens its
 * jobs.
 *
 * @module
 */
import { useEffect } from "preact/hooks";
import { formatGroupLimits } from "../../core/work/format.ts";
import type { GroupStatus } from "../../core/work/work.ts";
import { navigate, replaceView, view } from "../events/view.ts";
import { formatAge, formatCount, formatRate } from "../format.ts";
import { usePoll } from "../poll.ts";
import { CompletionRates } from "../rates.ts";
import { connection, notice } from "../state.ts";
import { NameCell, Panel } from "../widgets/controls.tsx";
import { Scroller, useStableOrder } from "../widgets/scroller.tsx";
import { actionCount } from "./actions.ts";
import { GroupDialog } from "./group_dialog.tsx";

/** Time between two requests for the groups, in milliseconds: once there are some, and while there are none. */
const POLL_INTERVAL_MS = 2000;
const IDLE_POLL_INTERVAL_MS = 5000;

const NO_GROUP = { group: undefined, state: undefined, job: undefined };

const rates = new CompletionRates();

/** A group, and the jobs a second that its workers acknowledge. */
type GroupWithRate = GroupStatus & { readonly doneRate: number | undefined };

async function listGroups(): Promise<GroupWithRate[]> {
  const groups = await connection.groups.list();
  return groups.map((group) => ({ ...group, doneRate: rates.add(group.name, group.done, performance.now()) }));
}

/** The panel of the groups, if there are any, and the dialog of the group that the URL names. */
export function Groups() {
  const openName = view.value.group;
  const { value: groups, error } = usePoll(
    listGroups,
    ({ length }) => length ? POLL_INTERVAL_MS : IDLE_POLL_INTERVAL_MS,
    [actionCount.value, openName],
  );
  const openGroup = groups?.find(({ name }) => name === openName);
  useEffect(() => {
    if (openName === undefined || openGroup !== undefined || (groups ?? error) === undefined) return;
    notice.value = `Cannot show the group ${openName}: ${error ?? "it does not exist, or your token may not see it"}.`;
    if (error === undefined) replaceView(NO_GROUP);
  }, [groups, error]);
  const rows = useStableOrder("groups", groups ?? [], "name");
  if (rows.length === 0) return null;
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
          <tbody id="groups">{rows.map((group) => <Row key={group.name} group={group} />)}</tbody>
        </table>
      </Scroller>
      {openGroup && <GroupDialog key={openName} group={openGroup} onClose={() => navigate(NO_GROUP)} />}
    </Panel>
  );
}

function Row({ group }: { group: GroupWithRate }) {
  const { name, workers, jobs, oldest, paused, doneRate } = group;
  return (
    <tr onClick={() => navigate({ group: name })}>
      <NameCell name={name} aria-haspopup="dialog" />
      <td class={paused ? "cut warn" : "cut note"}>{formatGroupLimits(group)}</td>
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
