/** A seeded walk through the pages of events that have arrived in some order. */
import assert from "node:assert/strict";
import { type EventPage, History, type HistorySource } from "../../lib/dashboard/events/history.ts";
import { formatEpochMs } from "../../lib/platform/time/clock.ts";
import { randomNumbers } from "../support/random.ts";

const COUNT = 900;

const toTime = (second: number) => formatEpochMs(Date.UTC(2020, 0, 1, 0, 0, second));

/** Publishes events, and checks that Earlier and Later visit each match once, in one order. */
export async function expectWalks(
  seed: number,
  source: HistorySource,
  publish: (topic: string, text: string, time: string) => Promise<void>,
): Promise<void> {
  const random = randomNumbers(seed);
  // A short span gives many events the same time.
  const span = [3, 300, 100_000][random(3)];
  const seconds = Array.from({ length: COUNT }, () => random(span));
  const sorted = seconds.toSorted((a, b) => a - b);
  const twoFiles = [0, 1].flatMap((file) => sorted.filter((_second, index) => index % 2 === file));
  const events = [sorted, seconds, sorted.toReversed(), twoFiles][seed % 4]
    .map((second, index) => ({ time: toTime(second), text: `${random(3) === 0 ? "rare" : "common"}-${index}` }));
  for (const [index, { text, time }] of events.entries()) await publish(`t.${index}`, text, time);

  const word = ["", "rare"][random(2)];
  const selection = {
    filters: [">"],
    texts: word ? [word] : [],
    matches: ({ line }: { line: string }) => line.includes(word),
  };
  const start = random(span);
  const [since, until] = [toTime(start), random(3) === 0 ? toTime(start + span / 2) : undefined];
  const history = new History(source, selection, { since, until });
  const walk = async (direction: "earlier" | "later") => {
    const pages: EventPage[] = [];
    while (!pages.at(-1)?.isEnd) {
      await history[direction](new AbortController().signal, (page) => page.searchedTo ?? pages.push(page));
    }
    return pages.map(({ events }) => events.map(({ time, line }) => ({ time, payload: JSON.parse(line).payload })))
      .filter(({ length }) => length > 0);
  };
  const first = await walk("earlier");
  const forward = [...first.slice(-1), ...await walk("later")];
  const backward = [...forward.slice(-1), ...await walk("earlier")].reverse().flat();
  const expected = events.filter(({ text, time }) =>
    text.includes(word) && (!until || (since <= time && time < until))
  );
  assert.deepEqual(backward, forward.flat(), `seed ${seed}`);
  assert.deepEqual(backward.map(({ time }) => time), expected.map(({ time }) => time).sort(), `seed ${seed}`);
  assert.deepEqual(
    backward.map(({ payload }) => payload).sort(),
    expected.map(({ text }) => text).sort(),
    `seed ${seed}`,
  );
}
