/** The pages of stored events that the dashboard reads from a hub. */
import assert from "node:assert/strict";
import { DirectoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { parseHubAddress } from "../../../lib/backends/hub/address.ts";
import { type EventPage, History } from "../../../lib/dashboard/events/history.ts";
import { parseSearch } from "../../../lib/dashboard/events/search.ts";
import { type ReadStored, readStored } from "../../../lib/dashboard/events/stored.ts";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { expectWalks } from "../../dashboard/walk.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const { signal: never } = new AbortController();

const toSource = (read: ReadStored) => ({ read, getHubTime: () => new Date().toISOString() });

/** Turns a page, and returns it when it is complete. */
async function turn(history: History, direction: "earlier" | "later", signal = never): Promise<EventPage> {
  const pages: EventPage[] = [];
  await history[direction](signal, (page) => pages.push(page));
  return pages[pages.length - 1];
}

/** Creates a hub with some events, numbered from 0, each tenth of them on `ten`. */
async function hubWith(count: number) {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  const bus = stack.use(new DirectoryBus(path, { sync: false }));
  const times: string[] = [];
  for (let i = 0; i < count; i++) times.push((await bus.publish(i % 10 === 0 ? "ten" : "other", `n${i}.`)).time);
  const hub = stack.use(await serveHub(bus, { port: 0 }));
  const address = parseHubAddress(hub.url.replace("http", "ws"));
  const read: ReadStored = (...request) => readStored(address, ...request);
  const createHistory = (typed: string, since: number, source = read) => {
    const { filters, texts, matches } = parseSearch(typed);
    const isWanted = ({ topic, line }: { topic: string; line: string }) => matches(topic, line);
    return new History(
      toSource(source),
      { filters: filters.length > 0 ? filters : [">"], texts, matches: isWanted },
      { since: times[since], until: undefined },
    );
  };
  const resources = stack.move();
  return { bus, times, read, createHistory, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}

/** Returns the numbers of a page's events: the first, the last, and how many there are. */
function range({ events }: EventPage): unknown[] {
  const numbers = events.map(({ line }) => Number(/"payload":"n(\d+)\."/.exec(line)?.[1]));
  return [numbers[0], numbers.at(-1), numbers.length];
}

Deno.test("pages follow each other in both directions without missing an event", async () => {
  await using hub = await hubWith(700);
  const history = hub.createHistory("", 100);
  assert.deepEqual(range(await turn(history, "later")), [100, 299, 200]);
  assert.deepEqual(range(await turn(history, "later")), [300, 499, 200]);
  assert.deepEqual(range(await turn(history, "earlier")), [100, 299, 200]);
  const first = await turn(history, "earlier");
  assert.deepEqual([...range(first), first.isEnd], [0, 99, 100, true]);
  assert.deepEqual(range(await turn(history, "later")), [100, 299, 200]);
});

Deno.test("earlier pages miss no event of many topics that have the same time", async () => {
  await using hub = await hubWith(0);
  for (let i = 0; i < 2500; i++) {
    await hub.bus.publish(`row.${String(i).padStart(4, "0")}`, `n${i}.`, {
      time: `2020-01-0${i < 100 ? 1 : 2}T00:00Z`,
    });
  }
  for (const texts of [[], ["00."]]) {
    const matches = ({ line }: { line: string }) => texts.every((text) => line.includes(text));
    const history = new History(toSource(hub.read), { filters: [">"], texts, matches }, {
      since: undefined,
      until: undefined,
    });
    const ids = [];
    for (let page; !page?.isEnd;) ids.push(...(page = await turn(history, "earlier")).events.map(({ id }) => id));
    const expected = texts.length === 0 ? 2500 : 24;
    assert.deepEqual([ids.length, new Set(ids).size], [expected, expected]);
  }
});

Deno.test("the pages of a period end at both of its times", async () => {
  await using hub = await hubWith(0);
  const at = (second: number) => formatEpochMs(Date.UTC(2020, 0, 1, 0, 0, second));
  for (let i = 0; i < 400; i++) await hub.bus.publish("n", `n${i}.`, { time: at(i) });
  const history = new History(toSource(hub.read), { filters: [">"], texts: [], matches: () => true }, {
    since: at(50),
    until: at(300),
  });
  const turned = async (direction: "earlier" | "later") => {
    const page = await turn(history, direction);
    return [...range(page), page.isEnd];
  };
  assert.deepEqual(await turned("later"), [50, 249, 200, false]);
  assert.deepEqual(await turned("later"), [250, 299, 50, true]);
  assert.deepEqual(await turned("earlier"), [50, 249, 200, true]);
  assert.deepEqual(await turned("earlier"), [undefined, undefined, 0, true]);
  assert.deepEqual(await turned("later"), [250, 299, 50, true]);
});

Deno.test("a previous page has its events by date, also one that arrived late", async () => {
  await using hub = await hubWith(300);
  const history = hub.createHistory("", 299);
  await turn(history, "later");
  await hub.bus.publish("late", "n1000.", { time: "2020-01-01T00:00:00.000000000Z" });
  assert.deepEqual(range(await turn(history, "earlier")), [99, 298, 200]);
  assert.deepEqual(range(await turn(history, "earlier")), [1000, 98, 100]);
});

Deno.test("a page has only matching events, however far apart they are", async () => {
  await using hub = await hubWith(700);
  assert.deepEqual(range(await turn(hub.createHistory("n69", 5), "later")), [69, 699, 11]);
  const history = hub.createHistory("TEN", 699);
  assert.deepEqual((await turn(history, "later")).events, []);
  assert.deepEqual(range(await turn(history, "earlier")), [0, 690, 70]);
});

Deno.test("a previous page is found where the hub omits events for other users", async () => {
  await using hub = await hubWith(2100);
  const history = hub.createHistory("n5.", 2099, (request, onEvent, signal) => {
    return hub.read(request, (event) => event.topic === "ten" || onEvent(event), signal);
  });
  assert.deepEqual(range(await turn(history, "earlier")), [5, 5, 1]);
});

Deno.test("the last page is followed by events that have been published since", async () => {
  await using hub = await hubWith(3);
  const history = hub.createHistory("", 1);
  assert.deepEqual(range(await turn(history, "later")), [1, 2, 2]);
  const none = await turn(history, "later");
  assert.deepEqual([none.events, none.isEnd], [[], true]);
  await hub.bus.publish("other", "n3.");
  assert.deepEqual(range(await turn(history, "later")), [3, 3, 1]);
});

Deno.test("a page that is no longer needed does not change the position", async () => {
  await using hub = await hubWith(500);
  const left = new AbortController();
  const history = hub.createHistory("", 0, (request, onEvent, signal) =>
    hub.read(request, (event) => {
      if (event.line.includes("n50.")) left.abort();
      return onEvent(event);
    }, signal));
  await turn(history, "later", left.signal);
  assert.deepEqual(range(await turn(history, "later")), [0, 199, 200]);
});

Deno.test("the hub sends only events that contain the text of a search", async () => {
  await using hub = await hubWith(700);
  const sent: string[] = [];
  const history = hub.createHistory('other "N69', 699, (request, onEvent, signal) =>
    hub.read(request, (event) => {
      if (request.texts !== undefined) sent.push(event.line);
      return onEvent(event);
    }, signal));
  assert.deepEqual(range(await turn(history, "earlier")), [69, 698, 9]);
  assert.deepEqual(sent.filter((line) => !line.includes('"n69')), []);
});

Deno.test("a search reports how far it is, and continues there if it was stopped", async () => {
  await using hub = await hubWith(2100);
  const history = hub.createHistory("n5.", 2099);
  const stopped = new AbortController();
  const pages: EventPage[] = [];
  await history.earlier(stopped.signal, (page) => {
    pages.push(page);
    stopped.abort();
  });
  const [{ events, isEnd, searchedTo }] = pages;
  assert.deepEqual([pages.length, events, isEnd, searchedTo], [1, [], false, hub.times[1600]]);
  assert.deepEqual(range(await turn(history, "earlier")), [5, 5, 1]);
});

for (const store of ["", "sqlite:"]) {
  Deno.test(`the pages of ${store || "a directory"} visit each event once, for any order of arrival`, async () => {
    for (const seed of [1, 2, 3]) {
      using directory = temporaryDirectory();
      await using bus = await openRawBus(`${store}${directory.path}/bus`, { sync: false });
      await using hub = await serveHub(bus, { port: 0 });
      const address = parseHubAddress(hub.url.replace("http", "ws"));
      await expectWalks(seed, toSource((...request) => readStored(address, ...request)), async (topic, text, time) => {
        await bus.publish(topic, text, { time });
      });
    }
  });
}
