/**
 * The files in an archive besides the executable.
 *
 * @module
 */
import served from "../../lib/dashboard/served.json" with { type: "json" };
import type { ArchivedFile } from "./archive.ts";
import { writeBundle } from "./bundle.ts";
import { generateNotices, NOTICES } from "./notices.ts";
import { ENTRY, ROOT } from "./program.ts";

/** Files with the output of ollie, and the arguments that print it. */
export const GENERATED_FILES: Readonly<Record<string, readonly string[]>> = {
  "ollie.1": ["manual"],
  "completions/ollie.bash": ["completions", "bash"],
  "completions/_ollie": ["completions", "zsh"],
  "completions/ollie.fish": ["completions", "fish"],
};

/** Matches a link in Markdown to a file, without the anchor. */
const LINK = /\]\((?![a-z]+:|#)([^)#]+)/g;

/**
 * Finds the files that a reader of the documentation can open: a document, those that it links to, and so on.
 *
 * @param path the document, from the root of the project
 * @param visited files that have been found already
 * @returns their paths from the root of the project
 */
export function findLinkedFiles(path: string, visited: Set<string> = new Set()): ReadonlySet<string> {
  if (visited.has(path)) return visited;
  visited.add(path);
  if (!path.endsWith(".md")) return visited;
  for (const [, target] of Deno.readTextFileSync(new URL(path, ROOT)).matchAll(LINK)) {
    findLinkedFiles(new URL(target, new URL(path, ROOT)).href.slice(ROOT.href.length), visited);
  }
  return visited;
}

/** Returns all files. */
export async function collectExtraFiles(): Promise<ArchivedFile[]> {
  const copied = Array.from(findLinkedFiles("README.md"), readProjectFile);
  const generated = Object.entries(GENERATED_FILES).map(async ([path, args]) => ({
    path,
    content: await captureOutput(args),
    executable: false,
  }));
  const client = { path: "spoke.js", content: new TextEncoder().encode(served["spoke.js"]), executable: false };
  return await Promise.all([...copied, ...generated, client, buildNoticesFile()]);
}

/** Reads a file of the project. A script is executable by its first line, since a checkout on Windows has no modes. */
async function readProjectFile(path: string): Promise<ArchivedFile> {
  const content = await Deno.readFile(new URL(path, ROOT));
  return { path, content, executable: new TextDecoder().decode(content.subarray(0, 2)) === "#!" };
}

async function buildNoticesFile(): Promise<ArchivedFile> {
  const bundle = await Deno.makeTempDir({ prefix: "ollie-bundle-" });
  try {
    await writeBundle(bundle);
    return { path: NOTICES, content: new TextEncoder().encode(generateNotices(bundle)), executable: false };
  } finally {
    await Deno.remove(bundle, { recursive: true });
  }
}

/** Returns the output of ollie from its source, since the executable may be for another machine. */
async function captureOutput(args: readonly string[]): Promise<Uint8Array> {
  const { success, stdout } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--no-prompt", "--allow-read", ENTRY, ...args],
    cwd: ROOT,
    stdin: "null",
    stderr: "inherit",
  }).output();
  if (!success) throw new Error(`ollie ${args.join(" ")} failed: see its message above`);
  return stdout;
}
