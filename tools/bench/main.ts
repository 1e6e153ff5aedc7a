/**
 * Runs the benchmarks. `deno task bench hub redis` prints the tables of some parts, and `deno task bench` those of all.
 * `deno task bench --write` also writes them into docs/benchmarks-all.md, and a selection into docs/benchmarks.md. Each
 * part runs the executable of the current source, or the one that the variable OLLIE names.
 */
import { fileURLToPath } from "node:url";
import { compileOllie } from "../release/executable.ts";
import { interruptSignal, runInterruptibly, sleep } from "./interrupt.ts";
import { createTemporaryDirectory, execute } from "./measure.ts";
import { PARTS } from "./parts.ts";
import { FULL_PAGE, replaceSection, SHORT_PAGE } from "./report.ts";
import { updateSelection } from "./selection.ts";
import { describeDate, describeSetup } from "./setup.ts";

/** Time after which a part has failed, in minutes. A part that waits for a lost event would never exit. */
const PART_TIMEOUT_MINUTES = 20;

const PART_RUNNER = fileURLToPath(new URL("parts.ts", import.meta.url));

async function main(): Promise<number> {
  const all = Object.keys(PARTS);
  const shouldWrite = Deno.args.join(" ") === "--write";
  const names = shouldWrite || Deno.args.length === 0 ? all : Deno.args;
  if (names.some((name) => !all.includes(name))) {
    console.error(`cannot run "${names.join(" ")}": give --write alone, or some of these parts: ${all.join(", ")}`);
    return 2;
  }
  using build = createTemporaryDirectory();
  if (!Deno.env.has("OLLIE")) {
    if (!await compileOllie(`${build.path}/ollie`)) return 1;
    // The processes of the parts inherit the variable.
    Deno.env.set("OLLIE", `${build.path}/ollie`);
  }
  const report = async (section: string, text: string) => {
    console.log(`${section}\n\n${text}\n`);
    if (shouldWrite) await writeSections([section], text);
  };
  // The page must never mix two runs, even if this one is interrupted.
  if (shouldWrite) await writeSections(all, "The run has no figures for this part.");
  await report("setup", await describeSetup());
  const failed: string[] = [];
  for (const name of names) {
    const startedAt = performance.now();
    const table = await runPart(name);
    const seconds = Math.round((performance.now() - startedAt) / 1000);
    console.error(`${name}: ${table === undefined ? "FAILED after " : ""}${seconds} s`);
    if (table === undefined) failed.push(name);
    else await report(name, `${table}\n\n${describeDate()}`);
  }
  if (failed.length > 0) console.error(`cannot measure ${failed.join(", ")}: see the errors above`);
  else if (shouldWrite) await editPage(SHORT_PAGE, (page) => updateSelection(page, Deno.readTextFileSync(FULL_PAGE)));
  return failed.length > 0 ? 1 : 0;
}

function writeSections(sections: readonly string[], text: string): Promise<void> {
  return editPage(FULL_PAGE, (page) => sections.reduce((page, section) => replaceSection(page, section, text), page));
}

async function editPage(path: string, edit: (page: string) => string): Promise<void> {
  Deno.writeTextFileSync(path, edit(Deno.readTextFileSync(path)));
  await execute([Deno.execPath(), "fmt", "--quiet", path]);
}

/**
 * Runs a part in its own process group and directory, so that even a crash leaves nothing that disturbs the next part.
 *
 * @returns the part's table; `undefined` if it failed
 */
async function runPart(name: string): Promise<string | undefined> {
  interruptSignal.throwIfAborted();
  using directory = createTemporaryDirectory();
  const timeout = AbortSignal.timeout(PART_TIMEOUT_MINUTES * 60_000);
  const child = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--allow-all", PART_RUNNER, name, directory.path],
    stdin: "null",
    stdout: "piped",
    detached: true,
    signal: AbortSignal.any([interruptSignal, timeout]),
  }).spawn();
  const table = new Response(child.stdout).text();
  const { success } = await child.status;
  await killGroup(child.pid);
  interruptSignal.throwIfAborted();
  if (timeout.aborted) console.error(`cannot measure ${name}: it took more than ${PART_TIMEOUT_MINUTES} minutes`);
  return success ? (await table).trim() : undefined;
}

/** Kills the processes that a part has left. */
async function killGroup(group: number): Promise<void> {
  try {
    Deno.kill(-group, "SIGKILL");
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return;
    throw error;
  }
  // A publisher may still create a file, which would prevent the removal of its directory.
  await sleep(1000);
}

await runInterruptibly(main);
