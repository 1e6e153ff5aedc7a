/** The checks of `ollie doctor`, with facts about the system that a test chooses. */
import { checkDirectory } from "../../../lib/cli/commands/doctor/directory_checks.ts";
import type { Finding } from "../../../lib/cli/commands/doctor/finding.ts";
import { readSystemFacts, type SystemFacts } from "../../../lib/cli/commands/doctor/system_facts.ts";

/** Checks a directory, and returns the results by the names of the checks. */
export async function examine(path: string, facts: Partial<SystemFacts> = {}): Promise<Record<string, Finding>> {
  const findings = await checkDirectory(path, { ...readSystemFacts(path), ...facts });
  return Object.fromEntries(findings.map((finding) => [finding.check, finding]));
}
