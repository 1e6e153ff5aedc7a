/** The rules of `ollie work --since`, for a test of any bus. */
import assert from "node:assert/strict";
import { ollie } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";

/** Publishes an event for each year, which is also its payload. Its time is the start of that year in UTC. */
export async function publishYears(bus: string, ...years: number[]): Promise<void> {
  const lines = years.map((year) => JSON.stringify({ topic: "year", payload: year, time: `${year}-01-01T00:00Z` }));
  const { code, stderr } = await callOllie(["pub", "--json", bus], { stdin: lines.join("\n") });
  assert.equal(code, 0, stderr);
}

/** Drains a group, and returns the years of its jobs in ascending order. */
export async function drainYears(bus: string, group: string, ...options: string[]): Promise<number[]> {
  const args = ["work", "-g", group, "--drain", ...options, bus, "--", "sh", "-c", "cat; echo"];
  const { code, stdout, stderr } = await ollie(args);
  assert.equal(code, 0, stderr);
  return Array.from(stdout.match(/\d+/g) ?? [], Number).sort();
}

/** Checks on an empty bus that a new group starts at a time, and that an existing one keeps its position. */
export async function checkSince(bus: string, publish = publishYears): Promise<void> {
  await publish(bus, 2001, 2003, 2002, 2004);
  assert.deepEqual(await drainYears(bus, "g", "--since", "2003-01-01T00:00Z"), [2003, 2004]);
  assert.deepEqual(await drainYears(bus, "recent", "--since", "1h"), []);
  // An event that arrives after the group's creation is a job, whatever its date.
  await publish(bus, 2000);
  assert.deepEqual(await drainYears(bus, "g", "--since", "1990-01-01"), [2000]);
  assert.deepEqual(await drainYears(bus, "recent", "--since", "1h"), [2000]);
}
