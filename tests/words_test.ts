/** Words and names that the project has replaced by clearer ones: none of them comes back. */
import assert from "node:assert/strict";

const ROOT = new URL("..", import.meta.url);

/** Folders with code and documents. */
const FOLDERS = ["lib/", "tests/", "tools/bench/", "tools/demo/", "tools/release/", "docs/"];

/**
 * Words that hide the subject of a sentence. Name it: a subscriber, a publisher, a client, a server, a user. The
 * exception after `--reuid` is the name of a user of the system.
 */
const VAGUE =
  /\b(?:whoever|whomever|somebody|someone|(?<!--reuid )nobody|anybody|anyone|everybody|those who|that which|what is due|whatever|for now|carriers?)\b/i;

/** Former names in the code. Each has been replaced by a clearer one. */
const REPLACED_NAMES =
  /\b(?:class|interface|type|function|const) (matchesOnlyItself|EventMark|placeOf|Hints|HintListener|Arrivals|ArrivalListener|Excess|OutdatedEvents?|Removals|Pace|LinkUser|Outbox|Feed|LiveFeed|Audience|Visitors|Routes|Run|Turns|Subscriptions|Refusal|Wire|Trail|reasonOfRefusal|holderOf|Reach|reachOfBus|linesOf|paragraphsOf|complain|SocketPlace|asNinepError)\b/;

/** Former names of modules. Each module is now named after its main export. */
const REPLACED_MODULES =
  /\/(?:waiting|thrown|place|hints|arrivals|excess|outdated|removals|removals_file|pace|outbox|feed|live|audience|mark|visitors|routes|run|turns|requests|subscriptions|trail|refusal|holder|reach|readiness|paragraph|socket_place)\.ts$/;

/** Returns the text files below a folder. The dashboard's bundle is made from other files. */
function* filesIn(folder: string): Generator<string> {
  for (const { name, isDirectory } of Deno.readDirSync(new URL(folder, ROOT))) {
    if (isDirectory) yield* name === "served" ? [] : filesIn(`${folder}${name}/`);
    else if (!/\.(?:png|lock|sum)$/.test(name) && !import.meta.url.endsWith(`/${name}`)) yield folder + name;
  }
}

/** Returns the lines of some files that match, with their places. */
function linesThat(pattern: RegExp, paths: readonly string[]): string[] {
  return paths.flatMap((path) =>
    Deno.readTextFileSync(new URL(path, ROOT)).split("\n").flatMap((line, i) =>
      pattern.test(line) ? [`${path}:${i + 1}: ${line.trim()}`] : []
    )
  );
}

Deno.test("sentences name their subjects", () => {
  const documents = ["README.md", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"];
  const paths = [...documents, ...FOLDERS.flatMap((folder) => [...filesIn(folder)])];
  assert.deepEqual(linesThat(VAGUE, paths), [], "name the subscriber, publisher, client, server or user instead");
});

Deno.test("no name that was replaced is declared again", () => {
  const modules = [...filesIn("lib/")];
  assert.deepEqual(linesThat(REPLACED_NAMES, modules), []);
  assert.deepEqual(modules.filter((path) => REPLACED_MODULES.test(path)), []);
});
