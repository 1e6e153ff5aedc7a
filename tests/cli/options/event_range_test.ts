import assert from "node:assert/strict";
import { UsageError } from "../../../lib/cli/errors.ts";
import { parseRange, type RangeOptions } from "../../../lib/cli/options/event_range.ts";

const NONE: RangeOptions = {
  monitor: false,
  all: false,
  count: undefined,
  historic: false,
  new: false,
  latest: false,
  retained: false,
  last: undefined,
  since: undefined,
  after: undefined,
  until: undefined,
  cursor: undefined,
};

const PAST = "2026-01-01T00:00Z";
const FUTURE = "2999-01-01T00:00Z";
const SINCE = { since: "2026-01-01T00:00:00.000000000Z" };
const BEFORE = { before: "2999-01-01T00:00:00.000000000Z" };

Deno.test("parseRange returns where the events start and end, how many there are, and whether all are stored", () => {
  const ranges: [Partial<RangeOptions>, ...unknown[]][] = [
    [{}, undefined, undefined, 1, false],
    [{ monitor: true }, undefined, undefined, Infinity, false],
    [{ monitor: true, count: "3" }, undefined, undefined, 3, false],
    [{ new: true }, "now", undefined, 1, false],
    [{ cursor: "f" }, "start", undefined, 1, false],
    [{ all: true }, "start", "now", Infinity, true],
    [{ all: true, count: "3" }, "start", "now", 3, true],
    [{ all: true, new: true, cursor: "f" }, "now", "now", Infinity, true],
    [{ latest: true }, "latest", "now", Infinity, true],
    [{ latest: true, until: "now" }, "latest", "now", Infinity, true],
    [{ retained: true }, "retained", "now", Infinity, true],
    [{ retained: true, monitor: true }, "retained", undefined, Infinity, false],
    [{ latest: true, monitor: true }, "latest", undefined, Infinity, false],
    [{ last: "2" }, { last: 2 }, "now", Infinity, true],
    [{ last: "2", count: "3" }, { last: 2 }, undefined, 3, false],
    [{ since: PAST }, SINCE, "now", Infinity, true],
    [{ since: PAST, until: FUTURE }, SINCE, BEFORE, Infinity, false],
    [{ all: true, until: FUTURE }, "start", "now", Infinity, true],
    [{ until: PAST }, "start", { before: SINCE.since }, Infinity, true],
    [{ until: "now" }, "start", "now", Infinity, true],
    [{ after: "7", all: true }, { after: "7" }, "now", Infinity, true],
  ];
  for (const [options, ...expected] of ranges) {
    const { from, until, count, isStored } = parseRange({ ...NONE, ...options });
    assert.deepEqual([from, until, count, isStored], expected, JSON.stringify(options));
  }
});

Deno.test("contradictory options are refused with the reason", () => {
  const mistakes: [Partial<RangeOptions>, string][] = [
    [{ all: true, monitor: true }, "--all and --monitor do not go together: --all exits after the stored events"],
    [{ all: true, new: true }, "--new and --all do not go together: --new leaves out the stored events"],
    [
      { new: true, until: PAST },
      "--new and an --until in the past do not go together: --new leaves out the stored events",
    ],
    [{ historic: true, new: true }, "--historic and --new do not go together: events have one start"],
    [{ last: "2", since: PAST }, "--last and --since do not go together: events have one start"],
    [
      { retained: true, until: FUTURE },
      "--retained and --until do not go together: --retained prints only the current event of each topic",
    ],
    [{ latest: true, after: "7" }, "--latest and --after do not go together: events have one start"],
    [
      { latest: true, cursor: "f" },
      "--latest and --cursor do not go together: a cursor resumes after the events that have been printed",
    ],
    [
      { last: "2", cursor: "f" },
      "--last and --cursor do not go together: a cursor resumes after the events that have been printed",
    ],
    [
      { latest: true, until: PAST },
      "--latest and --until do not go together: --latest prints only the current event of each topic",
    ],
    [{ last: "0" }, '--last takes a whole number from 1, not "0"'],
    [
      { since: "10" },
      '--since takes a time such as 18:00, 2099-12-24T18:00 or 10m (ago), not "10"',
    ],
    [
      { until: "tomorrow" },
      '--until takes a time such as 18:00, 2099-12-24T18:00 or 10m (ago), not "tomorrow"',
    ],
  ];
  for (const [options, message] of mistakes) {
    assert.throws(() => parseRange({ ...NONE, ...options }), (error) => {
      assert(error instanceof UsageError);
      assert.equal(error.message, message);
      return true;
    });
  }
});
