/** The index caches small payloads. The files stay the truth, and their permissions hold. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { assumeConfinement } from "../../../support/confinement.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { storedTexts } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Publishes events and enough empty ones for a page of the cache. Returns the paths of their files. */
async function publish(path: string, ...payloads: readonly string[]): Promise<string[]> {
  await using bus = new DirectoryBus(path);
  const published = await Promise.all(
    [...payloads, ...Array(300).fill("")].map((text) => bus.publish("a", text, { sync: false })),
  );
  return payloads.map((_, at) => `${path}/events/${published[at].id}`);
}

async function replay(path: string): Promise<string[]> {
  await using bus = new DirectoryBus(path);
  return (await storedTexts(bus)).filter((text) => text !== "");
}

function isInIndex(path: string, text: string): boolean {
  return [...Deno.readDirSync(`${path}/index`)].some(({ name, isFile }) =>
    isFile && Deno.readTextFileSync(`${path}/index/${name}`).includes(text)
  );
}

Deno.test("a replay returns the present content of a file that was changed in place", async () => {
  using directory = temporaryDirectory();
  const [file] = await publish(directory.path, "half");
  assert.deepEqual(await replay(directory.path), ["half"]);
  Deno.writeTextFileSync(file, " and the rest", { append: true });
  assert.deepEqual(await replay(directory.path), ["half and the rest"]);
});

Deno.test("an index that a group shares has no payload that was removed", async () => {
  using _confinement = assumeConfinement();
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.chmodSync(path, 0o770);
  await publish(path, "for the group");
  await replay(path);
  assert(isInIndex(path, "for the group"));
  await pruneDirectory(path, { keep: 0 });
  assert(!isInIndex(path, "for the group"));
});

Deno.test("an index does not cache a payload that was removed after a subscriber had read it", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path, { sync: false });
  await bus.publish("removed", "a secret");
  await storedTexts(bus);
  await pruneDirectory(path, { keep: 0 });
  await publish(path, "a later event");
  await storedTexts(bus);
  assert.deepEqual([isInIndex(path, "a later event"), isInIndex(path, "a secret")], [true, false]);
});

type Ownership = Partial<Pick<Deno.FileInfo, "uid" | "gid" | "mode">>;

const STRANGER = 61_001;

/** Event files, by their payloads. They have the owner and the group of the index, unless they name others. */
const FILES: Record<string, Ownership> = {
  "for all": { mode: 0o644, uid: STRANGER, gid: STRANGER },
  "for the group": { mode: 0o640 },
  "for the owner": { mode: 0o600 },
  "not for the group": { mode: 0o604 },
  "for another group": { mode: 0o640, gid: STRANGER },
  "for another owner": { mode: 0o600, uid: STRANGER },
};

const CACHED: [indexMode: number, eventsMode: number, payloads: string[]][] = [
  [0o600, 0o700, ["for all", "for the group", "for the owner", "not for the group", "for another group"]],
  [0o660, 0o750, ["for all", "for the group"]],
  [0o664, 0o755, ["for all"]],
  [0o660, 0o740, []],
];

Deno.test("an index caches a payload only if each of its users may read the file", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const payloads = Object.keys(FILES);
  const files = await publish(path, ...payloads.map((payload) => `<${payload}>`));
  const { lstatSync } = Deno;
  for (const [indexMode, eventsMode, expected] of CACHED) {
    // Only root could give files to other users.
    const findOwnership = (file: string): Ownership => {
      if (file.includes("/index/")) return { mode: indexMode };
      if (file.endsWith("/events")) return { mode: eventsMode };
      return files.includes(file) ? FILES[payloads[files.indexOf(file)]] : { mode: 0o644 };
    };
    using _owners = replaceMethod(Deno, "lstatSync", (file) => {
      const info = lstatSync(file);
      return /\/(events|index\/)/.test(`${file}`) ? Object.assign(info, findOwnership(`${file}`)) : info;
    });
    await replay(path);
    const cached = payloads.filter((payload) => isInIndex(path, `<${payload}>`));
    assert.deepEqual(cached, expected, `modes ${indexMode.toString(8)} and ${eventsMode.toString(8)}`);
    Deno.removeSync(`${path}/index`, { recursive: true });
  }
});
