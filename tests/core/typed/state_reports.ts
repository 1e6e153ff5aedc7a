/** Records the reports of a state. */
import type { State } from "../../../mod.ts";

/** Returns a list that grows by `TOPIC=VALUE` for a change, `-TOPIC` for a deletion, and the reason for an error. */
export function recordReports(state: State): string[] {
  const reports: string[] = [];
  state.addEventListener("change", ({ topic, detail }) => reports.push(`${topic}=${detail}`));
  state.addEventListener("delete", ({ topic }) => reports.push(`-${topic}`));
  state.addEventListener("error", ({ detail }) => reports.push(detail.reason));
  return reports;
}
