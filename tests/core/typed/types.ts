/** The calls that the compiler accepts and refuses. `deno task check` runs this test; no code here is executed. */
import { createPubSub as createYogaPubSub } from "@graphql-yoga/subscription";
import { createHubHandler, serveHub, type Tokens } from "../../../lib/servers/hub/mod.ts";
import { Spoke, type SpokeEvent } from "../../../lib/spoke/mod.ts";
import { createPubSub } from "../../../lib/spoke/pubsub/mod.ts";
import {
  type Bus,
  type BusEvent,
  type EventMap,
  type Job,
  link,
  type OpenedBus,
  reply,
  type Selected,
} from "../../../mod.ts";

interface Events {
  "order.placed": [customer: string, order: { id: number }];
  "order.paid": [customer: string, payment: { id: number; cents: number }];
  progress: [id: number, percent: number];
  nightly: [];
  image: [bytes: Uint8Array];
  note: [text: string];
}

export async function useDeclaredEvents(bus: Bus<Events>, customer: string): Promise<void> {
  await bus.publish(`order.placed:${customer}`, { id: 1 });
  await bus.publish({ type: "progress", id: 1 }, 5, { due: new Date() });
  await bus.publish("nightly");
  await bus.publish("image", new Uint8Array());
  await bus.later.cancel({ name: { type: "progress", id: 1 }, key: "k" });
  (await bus.request<number>("note", "a")).detail satisfies number;
  bus.state("progress:*").get("progress:1")?.detail satisfies number | undefined;
  bus.state("progress:*").addEventListener("change", ({ detail }) => detail satisfies number);
  for await (const event of bus.subscribe(["progress:*", "note"])) {
    if (event.type === "note") await reply(bus, event, event.detail.trim());
    else event.detail satisfies number;
  }
  bus.work("g", "order.>", (job) => job.type === "order.paid" && job.detail.cents);
  bus.work("g", "progress:*", () => {}, { onError: (_error, job) => job.detail satisfies number });
  bus.work("g", "order.placed:*", (job: Job & Selected<Events, "order.placed:*">) => job.detail.id);
  bus.work("g", "order.placed:*", (job: Job<{ id: number }>) => job.detail.id);
  bus.work("g", "progress:*", (job) => bus.publish(job.name, job.detail + 1));
  bus.subscribe("ollie.job.mail.dead");
  await createPubSub(bus).publish("progress", 1, 5);
}

export function makeWrongCalls(bus: Bus<Events>): void {
  // @ts-expect-error: the type is misspelt
  bus.publish("order.plaecd:ann", { id: 1 });
  // @ts-expect-error: the name lacks its id
  bus.publish("order.placed", { id: 1 });
  // @ts-expect-error: the value has another type
  bus.publish("order.placed:ann", { id: "1" });
  // @ts-expect-error: the value is missing
  bus.publish("order.placed:ann");
  // @ts-expect-error: the bus encodes the value
  bus.publish("order.placed:ann", JSON.stringify({ id: 1 }));
  // @ts-expect-error: the id has another type
  bus.publish({ type: "progress", id: "x" }, 5);
  // @ts-expect-error: the option is delayMs
  bus.publish("note", "a", { delay: 5 });
  // @ts-expect-error: only a RawBus has this option
  bus.publish("note", "a", { sync: false });
  // @ts-expect-error: the value is bytes
  bus.publish("image", "text");
  // @ts-expect-error: no such type is declared
  bus.subscribe("nothing");
  // @ts-expect-error: only a payment has cents
  bus.work("g", "order.>", ({ detail }) => detail.cents);
  // @ts-expect-error: the filter selects no note
  bus.work("g", "order.>", ({ type }) => type === "note");
  // @ts-expect-error: bytes are in the payload
  bus.work("g", "image", ({ detail }) => detail.byteLength);
  // @ts-expect-error: the handler takes other jobs
  bus.work("g", "note", (job: Job<number>) => job);
  // @ts-expect-error: the backoff is a range
  bus.work("g", "note", () => {}, { backoffMs: 500 });
  // @ts-expect-error: only a RawBus has the loop form
  bus.work("g", "note");
  // @ts-expect-error: only servers perform actions
  bus.work("g", "note", (job) => job.perform);
  // @ts-expect-error: the value has another type
  bus.request("note", 1);
  // @ts-expect-error: no such type is declared
  bus.later.cancel({ name: "nothing", key: "k" });
  // @ts-expect-error: only servers settle leases
  bus.jobs.settle;
  // @ts-expect-error: only a Spoke is an EventTarget
  bus.addEventListener("note", () => {});
}

export async function useAnyEvents(bus: Bus): Promise<void> {
  await bus.publish("any.thing", { at: "all" });
  bus.work("g", "any.>", (job) => job satisfies Job);
  (await bus.request("any", 1)) satisfies BusEvent;
}

export function useSpoke(spoke: Spoke<Events>): void {
  spoke satisfies Bus<Events> & EventTarget;
  spoke.addEventListener("progress:*", ({ detail }) => detail satisfies number);
  spoke.work("g", "progress:*", ({ detail }) => detail satisfies number);
  spoke.history("note").then(({ events }) => events[0].detail satisfies string);
  createYogaPubSub<{ note: [string] }>({ eventTarget: new Spoke("/bus/") });
  // @ts-expect-error: the value has another type
  spoke.publish("note", 1);
  // @ts-expect-error: no such type is declared
  spoke.subscribe("nothing");
  // @ts-expect-error: the value has another type
  spoke.request("note", 1);
  // @ts-expect-error: a server needs the result of openBus
  serveHub(spoke);
}

export function receiveDates(spoke: Spoke<{ paid: [order: { at: Date }] }>): void {
  const bus: Bus<{ paid: [order: { at: Date }] }> = spoke;
  bus.publish("paid", { at: new Date() });
  bus.subscribe("paid").next().then(({ value }) => value?.detail.at satisfies string | undefined);
  bus.work("g", "paid", ({ detail }) => detail.at satisfies string);
  bus.state("paid").addEventListener("change", ({ detail }) => detail.at satisfies string);
  bus.request<Date>("paid", { at: new Date() }).then(({ detail }) => detail satisfies string);
  spoke.request<Date>("paid", { at: new Date() }).then(({ detail }) => detail satisfies string);
  spoke.history("paid").then(({ events }) => events[0].detail.at satisfies string);
  spoke.addEventListener("paid", ({ detail }) => detail.at satisfies string);
  spoke.addEventListener<Date>(">", ({ detail }) => detail satisfies string);
  spoke.addEventListener(">", (event: SpokeEvent<{ at: string }>) => event);
  createPubSub(bus).subscribe("paid") satisfies AsyncIterable<{ at: string }>;
  // @ts-expect-error: the date arrives as a string
  bus.work("g", "paid", (job: Job<{ at: Date }>) => job);
  // @ts-expect-error: the date arrives as a string
  spoke.addEventListener(">", (event: SpokeEvent<{ at: Date }>) => event);
}

export function assignBuses(bus: Bus<Events>, opened: OpenedBus<Events>, spoke: Spoke<Events>, plain: Bus): void {
  bus satisfies Bus;
  opened satisfies Bus & OpenedBus;
  spoke satisfies Bus & Spoke;
  // @ts-expect-error: the value is unknown
  plain.work("g", "note", ({ detail }) => detail.length);
  // @ts-expect-error: the bus declares no events
  plain satisfies Bus<Events>;
  // @ts-expect-error: the value has another type
  bus satisfies Bus<{ note: [number] }>;
  // @ts-expect-error: the value has another type
  spoke satisfies Spoke<{ note: [number] }>;
  // @ts-expect-error: no such type is declared
  opened satisfies Bus<Events & { other: [] }>;
}

export function assignGenericBus<Declared extends EventMap<Declared>>(bus: Bus<Declared>): Bus {
  return bus;
}

export function serve(bus: OpenedBus<Events>, other: OpenedBus, tokens: Tokens): void {
  bus satisfies Bus<Events>;
  link(bus, other);
  createHubHandler(bus, { tokens });
  createHubHandler(bus, { anonymous: true });
  // @ts-expect-error: a mounted hub needs tokens, or anonymous: true
  createHubHandler(bus, { prefix: "/bus" });
}
