/** An unpacked release for this machine, for tests of the packages that are built from it. */
import { fileURLToPath } from "node:url";
import { GENERATED_FILES } from "../../../tools/release/contents.ts";
import { PACKAGED_DOCS } from "../../../tools/release/linux_packages.ts";
import { generateNotices, NOTICES } from "../../../tools/release/notices.ts";
import { ROOT } from "../../../tools/release/program.ts";
import { TARGETS } from "../../../tools/release/targets.ts";
import { BUNDLE } from "../../support/bundle.ts";

/** The target of this machine. */
export const target = TARGETS.find(({ triple }) => triple === Deno.build.target);

/** The executable of `deno task compile`. */
export const executable = fileURLToPath(new URL("dist/ollie", ROOT));

/** Files of the project that the packages contain. */
const COPIED = ["LICENSE", "README.md", ...PACKAGED_DOCS];

/** Creates a directory with the files that the packages take from an archive. */
export async function unpackTo(directory: string): Promise<void> {
  for (const path of ["completions", "docs/operations", "docs/systemd"]) {
    Deno.mkdirSync(`${directory}/${path}`, { recursive: true });
  }
  for (const path of COPIED) Deno.copyFileSync(new URL(path, ROOT), `${directory}/${path}`);
  Deno.writeTextFileSync(`${directory}/${NOTICES}`, generateNotices(BUNDLE));
  Deno.copyFileSync(executable, `${directory}/ollie`);
  for (const [path, args] of Object.entries(GENERATED_FILES)) {
    const { stdout } = await new Deno.Command(executable, { args: [...args] }).output();
    Deno.writeFileSync(`${directory}/${path}`, stdout);
  }
}
