/**
 * Runs the shell examples of a page as a reader would: from top to bottom, in one directory, with a terminal for each
 * program that goes on.
 *
 * A block is `sh`, or `sh background` for programs that run until the end of the page, or `cron` for lines of a
 * crontab. A `text` block has the output of the block before it. If that block prints nothing, it has the output of the
 * last program in the background. A block marked `ignore` needs another machine. One marked `mount` needs a kernel that
 * mounts, so `tests/integration/docs/mount_test.ts` runs it. One marked `separate` has a test of its own.
 */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { OLLIE_IN_SHELL, Running, shell } from "./ollie.ts";
import { freePort } from "./ports.ts";
import { temporaryDirectory } from "./temporary.ts";

const ROOT = new URL("../../", import.meta.url);

/** An example of a page. */
export interface Example {
  /** The language, such as `sh`. */
  readonly language: string;
  /** The word after the language, such as `background`; empty if there is none. */
  readonly mark: string;
  readonly code: string;
  /** The text that the page shows after it. */
  readonly prints?: string;
  /** Whether a paragraph before it begins with "Press Ctrl-C", which stops the programs in the background. */
  readonly followsStop: boolean;
}

/** Returns the examples of a page. */
export function parseExamples(page: string): Example[] {
  const text = Deno.readTextFileSync(new URL(page, ROOT));
  const examples: Example[] = [];
  for (const [, before, language, mark, code] of text.matchAll(/(.*?)^```(\w+) ?(\w*)\n(.*?)^```/gmsy)) {
    if (language === "text") {
      examples.push({ ...examples.pop() ?? assert.fail(`${page} begins with text`), prints: code });
    } else examples.push({ language, mark, code, followsStop: before.includes("\n\nPress Ctrl-C") });
  }
  return examples;
}

/** Returns whether {@linkcode runPage} runs an example. */
export function runsHere({ language, mark, code }: Example): boolean {
  // `.ci/run`, `tests/stress/demo_test.ts` and `tests/system/install_test.ts` run the tasks of the README.
  return ["sh", "cron"].includes(language) && ["", "background"].includes(mark) && !code.includes("npx ");
}

/** Programs that report when they are ready. */
const STARTS = /\b(ollie (hub|serve9p|link|work)|nats-server|inotifywait) /g;

/** What they report. */
const READY =
  /^ollie \w+: (serving|copying from|there is no bus|working on|.* is missing)|Server is ready|Watches established/;

/** Ports that pages name. The tests use free ones in their place. */
const PORTS = /\b(808\d|3000|4222|1883|2586|6379)\b/g;

/** Python with the libraries that the examples import. `.ci/install` makes it. */
export const PYTHON = "python3-guide";

/**
 * Writes each example whose first line is a comment with a file's path into that file.
 *
 * @param numbers replacements for numbers in the examples, such as ports
 */
export function writeNamedExamples(page: string, home: string, numbers: Readonly<Record<string, number>> = {}): void {
  for (const { code } of parseExamples(page)) {
    const [, name] = /^(?:\/\/|<!--) ([\w/.]+\.\w+)\b/.exec(code) ?? [];
    if (name === undefined) continue;
    Deno.mkdirSync(dirname(`${home}/${name}`), { recursive: true });
    Deno.writeTextFileSync(`${home}/${name}`, code.replace(/\b\d[\d_]*/g, (number) => `${numbers[number] ?? number}`));
  }
}

/** Creates a directory for the programs of a guide. They keep their databases in its parent, which is new, too. */
export function createProjectDirectory(within: string): string {
  const project = `${Deno.makeTempDirSync({ dir: within })}/project`;
  Deno.mkdirSync(project);
  return project;
}

/** Options of {@linkcode runPage}. */
export interface PageOptions {
  /** The ports of running servers that the examples use, by the ports in the page. */
  readonly ports?: Readonly<Record<string, number>>;
  /** Lines that each terminal runs first, such as shell functions. */
  readonly definition?: string;
  /** Runs after the last example, while the programs in the background go on. It gets their directory. */
  readonly afterwards?: (home: string) => Promise<void>;
}

/**
 * Runs the examples of a page. Throws if one fails, or prints something else than the page shows.
 *
 * @param page its path from the root of the project
 */
export async function runPage(page: string, options: PageOptions = {}): Promise<void> {
  const { ports, definition = "", afterwards } = options;
  using directory = temporaryDirectory();
  const home = directory.path;
  // Examples use these buses, and read these files.
  for (const bus of ["tmp/a", "bus"]) Deno.mkdirSync(`${home}/${bus}/events`, { recursive: true });
  Deno.writeTextFileSync(`${home}/access.log`, "GET /\n");
  Deno.writeTextFileSync(`${home}/photo.png`, "a picture");
  const examples = parseExamples(page).filter(runsHere);
  const free = { ...ports };
  for (const port of ["8080", ...examples.flatMap(({ code }) => code.match(PORTS) ?? [])]) {
    free[port] ??= await freePort();
  }
  const homeInShell = home.replaceAll(" ", "\\ ");
  const adapted = (code: string) =>
    definition + code.replace(/\bollie hub (?!.*--listen)/g, "ollie hub --listen 8080 ")
      .replaceAll("sqlite:../", "sqlite:")
      // Another $HOME would be without Deno's cache.
      .replaceAll("/tmp/", `${homeInShell}/tmp/`).replaceAll("~/", `${homeInShell}/`).replace(PORTS, (port) =>
        `${free[port]}`);

  let running = new AsyncDisposableStack();
  await using _stop = { [Symbol.asyncDispose]: () => running.disposeAsync() };
  let background: Running | undefined;
  for (const { language, mark, code, prints, followsStop } of examples) {
    if (followsStop) {
      await running.disposeAsync();
      running = new AsyncDisposableStack();
    }
    let printed = "";
    if (mark === "background") {
      background = running.use(new Background(adapted(code), home));
      for (let left = code.match(STARTS)?.length ?? 0; left > 0;) {
        const line = await background.stderr.next();
        assert(line !== undefined, `${page}: this ended before it was ready:\n${code}`);
        if (READY.test(line)) left--;
      }
    } else {
      // A line of a crontab has five words before the command.
      const script = language === "cron" ? code.replace(/^PATH=.*\n/gm, "").replace(/^(\S+ ){5}/gm, "") : code;
      const { code: status, stdout, stderr } = await shell(`set -e\n${adapted(script)}`, { cwd: home });
      assert.equal(status, 0, `${page}: this failed:\n${code}${stderr}`);
      printed = stdout;
    }
    if (prints === undefined) continue;
    const lines = prints.trimEnd().split("\n");
    const actual = printed === "" ? await background?.stdout.take(lines.length) : printed.trimEnd().split("\n");
    assert.deepEqual(actual, lines, `${page}: this printed something else:\n${code}`);
  }
  await afterwards?.(home);
}

/** A script that runs until the end of the page. */
export class Background extends Running {
  constructor(script: string, home: string) {
    // `timeout` passes a signal on to all programs that the script has started.
    const words = ["timeout", "600", "bash", "-c", `ollie() { ${OLLIE_IN_SHELL} "$@"; }\n${script}wait`];
    super(["env", "-C", home, ...words]);
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    this.signal("SIGTERM");
    await this.status;
    await super[Symbol.asyncDispose]();
  }
}
