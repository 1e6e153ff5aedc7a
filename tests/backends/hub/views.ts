/** `HubBus` and `Spoke` behind one interface, so that one suite runs on both. Payloads are texts. */
import { HubBus, type RawEvent, type RawPublishOptions, type Transport } from "../../../lib/backends/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import type { BusEvent, Published, RequestOptions, SubscribeOptions } from "../../../mod.ts";
import { within } from "../../support/deadline.ts";

type ViewEvent = RawEvent | BusEvent;

export interface ViewSubscription extends AsyncIterableIterator<ViewEvent, undefined>, AsyncDisposable {
  readonly ready: Promise<void>;
}

export interface View extends AsyncDisposable {
  publish(topic: string, text: string, options?: Pick<RawPublishOptions, "due" | "headers">): Promise<Published>;
  subscribe(filter: string, options?: SubscribeOptions): ViewSubscription;
  request(topic: string, text: string, options?: RequestOptions): Promise<ViewEvent>;
}

/** Defines a test for each view, with its default options. */
export function testBothViews(name: string, run: (connect: (hub: string | Transport) => View) => Promise<void>): void {
  Deno.test(`a HubBus ${name}`, () => run((hub) => new HubBus(hub)));
  Deno.test(`a Spoke ${name}`, () => run((hub) => new Spoke(hub)));
}

export function readText(event: ViewEvent | undefined): string | undefined {
  return event && ("detail" in event ? String(event.detail) : event.text());
}

export async function readTexts(subscription: ViewSubscription, count: number): Promise<(string | undefined)[]> {
  const texts = [];
  while (texts.length < count) texts.push(readText((await within(subscription.next(), "an event")).value));
  return texts;
}
