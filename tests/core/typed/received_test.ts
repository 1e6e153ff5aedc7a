/** `Received` agrees with the values that arrive. `deno task check` compares the types, and a run the values. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { openBus, type Received } from "../../../mod.ts";

/** A further argument, which a call then lacks, unless two types are identical. */
type RequireSame<A, B> = (<T>() => T extends A ? 1 : 2) extends (<T>() => T extends B ? 1 : 2) ? [] : [actual: A];

/** Checks that a value arrives as another, and with exactly its type. */
async function assertArrives<Sent, Expected = Sent>(
  sent: Sent,
  expected: Expected,
  ..._: NoInfer<RequireSame<Received<Sent>, Expected>>
): Promise<void> {
  await using bus = await openBus("mem:");
  await using events = bus.subscribe("sample");
  await bus.publish("sample", sent);
  assert.deepEqual((await events.next()).value?.detail, expected);
}

const DATE = new Date(0);
const TEXT = DATE.toISOString();

Deno.test("plain JSON arrives with its own type", async () => {
  type Json = string | number | boolean | null | Json[] | { [key: string]: Json };
  interface Order {
    readonly id?: string & { readonly brand: unique symbol };
    state: "open" | { name: string; message: string };
    point?: readonly [x: number, y: number];
    parts?: Order[];
    extra?: unknown;
  }
  await assertArrives<Order>({ state: "open" }, { state: "open" });
  await assertArrives<Json>({ a: [1] }, { a: [1] });
  await assertArrives<Record<string, unknown>>({ a: 1 }, { a: 1 });
  await assertArrives<unknown>(1, 1);
});

Deno.test("a value with toJSON arrives as its result, at any depth", async () => {
  type Tree<Leaf> = { readonly at?: Leaf | null; children: readonly Tree<Leaf>[]; extra?: unknown };
  type Nested<Leaf> = Leaf | Nested<Leaf>[];
  await assertArrives(DATE, TEXT);
  await assertArrives({ toJSON: () => ({ at: [DATE] }) }, { at: [TEXT] });
  await assertArrives<readonly [1, ...Date[]], readonly [1, ...string[]]>([1, DATE], [1, TEXT]);
  await assertArrives<Tree<Date>, Tree<string>>({ at: DATE, children: [] }, { at: TEXT, children: [] });
  await assertArrives<Nested<Date>, Nested<string>>([[DATE]], [[TEXT]]);
  await assertArrives<Record<string, Date>, Record<string, string>>({ a: DATE }, { a: TEXT });
  await assertArrives({ bytes: Buffer.of(7) }, { bytes: { type: "Buffer" as const, data: [7] } });
});

Deno.test("undefined and functions are missing from an object, and null elsewhere", async () => {
  await assertArrives(undefined, null);
  await assertArrives([1, undefined, () => {}], [1, null, null]);
  await assertArrives({ id: 1, save: () => {}, [Symbol.toStringTag]: "Order" }, { id: 1 });
  await assertArrives<{ at?: Date | undefined }, { at?: string | undefined }>({ at: undefined }, {});
});

Deno.test("a built-in object inside a value arrives with only its enumerable properties", async () => {
  await assertArrives({ map: new Map([[1, 2]]), set: new Set([1]), pattern: /a/ }, { map: {}, set: {}, pattern: {} });
  await assertArrives<Uint8Array[], unknown[]>([Uint8Array.of(7)], [{ 0: 7 }]);
  await assertArrives<Error[], Partial<Error>[]>([new Error("lost")], [{}]);
});

Deno.test("a bigint never arrives", async () => {
  await assert.rejects(assertArrives<bigint[], never[]>([1n], []), TypeError);
});

Deno.test("a name with an escape arrives as written after an event with another such name", async () => {
  await using bus = await openBus("mem:");
  await using events = bus.subscribe("sample");
  for (const [json, name] of [[String.raw`{"n":1,"\\":1}`, "\\"], [String.raw`{"n":1,"\u20ac":1}`, "€"]]) {
    await bus.raw.publish("sample", json);
    assert.deepEqual((await events.next()).value?.detail, { n: 1, [name]: 1 });
  }
});
