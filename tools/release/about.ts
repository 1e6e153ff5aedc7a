/**
 * The description of Ollie in every package.
 *
 * @module
 */
import project from "../../deno.json" with { type: "json" };

/** Version, license and name of the project, and its purpose in one line. */
export const PACKAGE_METADATA = {
  name: project.name,
  version: project.version,
  license: project.license,
  description: "Event bus for shell scripts, mounts and browsers",
} as const;
