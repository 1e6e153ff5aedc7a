/** The limit for the filters of all clients. */
import assert from "node:assert/strict";
import { ActiveResponses } from "../../../lib/servers/http/active_responses.ts";
import { FilterQuota } from "../../../lib/servers/shared/filter_quota.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { createOpenVisitor } from "../auth/open_visitor.ts";

Deno.test("if all clients together have too many filters, those with the most lose their connections", () => {
  const closed: string[] = [];
  const clients = [["few", 10], ["many", 500], ["most", 700], ["some", 90]] as const;
  const total = new FilterQuota(
    1000,
    () =>
      clients.filter(([name]) => !closed.includes(name)).map(([name, filters]) => ({
        filters,
        dropFilters: () => closed.push(name),
      })),
  );
  total.add(9);
  assert.deepEqual(closed, [], "the hub counts all filters only after many new ones");
  total.add(1);
  assert.deepEqual(closed, ["most"]);
  total.add(1000);
  assert.deepEqual(closed, ["most"]);
});

Deno.test("if all event streams have more than 200,000 filters, the one with the most ends", async () => {
  await using bus = new MemoryBus();
  const answers = new ActiveResponses(() => {});
  const ended: number[] = [];
  const open = (count: number) => {
    const filters = Array<string>(count).fill("color");
    const reader = { visitor: createOpenVisitor(bus), kind: "stream", filters } as const;
    const answer = answers.add(reader, () => ({
      end: () => {
        ended.push(count);
        answers.delete(answer);
      },
    }));
  };
  open(20_000);
  for (let i = 0; i < 18; i++) open(10_000);
  assert.deepEqual(ended, []);
  for (let i = 0; i < 2; i++) open(10_000);
  assert.deepEqual(ended, [20_000]);
});

Deno.test("a user who fills the quota with small clients loses those, and a larger client of another stays", () => {
  const closed: string[] = [];
  const eve = { filters: 100, user: { maxFilters: Infinity }, dropFilters: () => closed.push("eve") };
  const ann = { filters: 300, dropFilters: () => closed.push("ann") };
  new FilterQuota(1000, () => [ann, ...Array.from({ length: 9 }, () => ({ ...eve }))]).add(100);
  assert.deepEqual(closed, ["eve", "eve"]);
});
