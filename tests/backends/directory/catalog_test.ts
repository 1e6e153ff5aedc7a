import assert from "node:assert/strict";
import { DirectoryBus, type EventCatalog } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { countListings } from "./bus_files.ts";

const DAY = "2026-01-02";
const NAME = `${DAY}T03:04:05,000000001+00:00_color`;

async function listNames(catalog: EventCatalog, day: string): Promise<string[]> {
  const names = [];
  for await (const entries of catalog.listEvents(day)) names.push(...entries.map(({ name }) => name));
  return names.sort();
}

Deno.test("the catalog of a directory that is missing is empty", async () => {
  using directory = temporaryDirectory();
  const { catalog } = new DirectoryBus(`${directory.path}/none`);
  assert.deepEqual(await catalog.days(), []);
  assert.deepEqual(await listNames(catalog, DAY), []);
  assert.equal(await catalog.find(NAME), undefined);
});

Deno.test("a catalog has the plain files whose names are those of events", async () => {
  using directory = temporaryDirectory();
  const events = `${directory.path}/events`;
  Deno.mkdirSync(`${events}/${NAME}_directory`, { recursive: true });
  Deno.writeTextFileSync(`${events}/${NAME}`, "red");
  Deno.writeTextFileSync(`${events}/${DAY} notes`, "none");
  Deno.writeTextFileSync(`${directory.path}/secret`, "secret");
  Deno.symlinkSync("../secret", `${events}/${NAME}_link`);
  const { catalog } = new DirectoryBus(directory.path);
  assert.deepEqual(await listNames(catalog, DAY), [NAME]);
  const { bytes, topic } = await catalog.find(NAME) ?? {};
  assert.deepEqual({ bytes, topic }, { bytes: 3, topic: "color" });
  for (const name of [`${NAME}_link`, `${NAME}_directory`, `${NAME}/../../../secret`, `${NAME}${"x".repeat(300)}`]) {
    assert.equal(await catalog.find(name), undefined, name);
  }
});

Deno.test("a catalog that is asked for several days at once lists each of them whole", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const events = `${directory.path}/events`;
  Deno.mkdirSync(events);
  const days = ["2026-01-02", "2026-01-03", "2026-01-04"];
  const names = days.map((day) =>
    Array.from({ length: 700 }, (_, i) => `${day}T00:00:00,${`${i}`.padStart(9, "0")}Z_n`)
  );
  for (const name of names.flat()) Deno.writeTextFileSync(`${events}/${name}`, "");
  // Make the last change of the directory look old, so that one listing serves all days.
  Deno.utimeSync(events, 1e9, 1e9);
  assert.deepEqual(await Promise.all(days.map((day) => listNames(bus.catalog, day))), names);
});

Deno.test("callers that ask a catalog at once share a listing, which has all events before their request", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "");
  using listings = countListings();
  const first = bus.catalog.days();
  await bus.publish("n", "", { time: `${DAY}T00:00:00Z` });
  const others = await Promise.all(Array.from({ length: 20 }, () => bus.catalog.days()));
  for (const days of others) assert.equal(days[0], DAY);
  await first;
  // A listing reads a changing directory up to three times.
  assert(listings.count <= 2 * 3, `${listings.count} listings`);
});
