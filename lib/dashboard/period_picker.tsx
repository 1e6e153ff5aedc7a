/// <reference lib="dom" />
/**
 * The controls for the time of the listed events.
 *
 * @module
 */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { parseEpochMs } from "../platform/time/clock.ts";
import { parseTime } from "../platform/time/parse.ts";
import { LIVE_PERIOD, navigate, period } from "./events/view.ts";
import type { Period } from "./events/view_hash.ts";
import { formatFullTime } from "./format.ts";
import { SEARCH_DEBOUNCE_MS } from "./state.ts";

const minutesAgo = (minutes: number) => new Date(Date.now() - minutes * 60_000).toISOString();

/** The periods to choose from. Those with "a time" begin with one that the user can change. */
const PERIODS: Readonly<Record<string, (present: Period) => Partial<Period>>> = {
  "live": () => ({}),
  "from a minute ago": () => ({ since: minutesAgo(1) }),
  "from 10 minutes ago": () => ({ since: minutesAgo(10) }),
  "from an hour ago": () => ({ since: minutesAgo(60) }),
  "from a day ago": () => ({ since: minutesAgo(1440) }),
  "from a time": () => ({ since: minutesAgo(60) }),
  "up to a time": () => ({ until: minutesAgo(0) }),
  "between two times": ({ since = minutesAgo(60), until = minutesAgo(0) }) => ({ since, until }),
};

/** The menu of periods, and a field for each of their times. */
export function PeriodPicker() {
  const { since, until } = period.value;
  // The arrow keys go on from the selected option, so a relative one stays selected while the menu has the focus.
  const [choice, setChoice] = useState<{ readonly name: string; readonly period: Period }>();
  const kind = since ? until ? "between two times" : "from a time" : until ? "up to a time" : "live";
  const choose = (name: string) => {
    navigate({ ...LIVE_PERIOD, ...PERIODS[name](period.value) });
    setChoice({ name, period: period.value });
  };
  return (
    <>
      <span class="line">
        <label for="time">Time</label>
        <select
          id="time"
          value={choice?.period === period.value ? choice.name : kind}
          onChange={({ currentTarget }) => choose(currentTarget.value)}
          onBlur={() => setChoice(undefined)}
        >
          {Object.keys(PERIODS).map((name) => <option key={name} value={name}>{name}</option>)}
        </select>
      </span>
      {since && <TimeField bound="since" time={since} label="Start time" />}
      {until && <TimeField bound="until" time={until} label="End time" />}
    </>
  );
}

/** A field for a local time, to the second. The page writes into it only a time that has come from elsewhere. */
function TimeField({ bound, time, label }: { bound: keyof Period; time: string; label: string }) {
  const ref = useRef<HTMLInputElement>(null);
  const typedTime = useRef<string | undefined>(undefined);
  const timer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
  const [isInvalid, setInvalid] = useState(false);
  useLayoutEffect(() => {
    if (time === typedTime.current || ref.current === null) return;
    const date = new Date(parseEpochMs(time));
    ref.current.value = new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
    typedTime.current = undefined;
    clearTimeout(timer.current);
    setInvalid(false);
  }, [time]);
  useLayoutEffect(() => () => clearTimeout(timer.current), []);
  const apply = (text: string) => {
    // While a year is typed, the field has the years 2, 20 and 202.
    const completeTime = text.startsWith("0") ? null : new Date(text).toJSON();
    const typed = parseTime(completeTime ?? "", bound === "since" ? "start" : "end");
    setInvalid(typed === undefined);
    if (typed !== undefined) navigate({ [bound]: typedTime.current = typed });
  };
  const type = (text: string) => {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => apply(text), SEARCH_DEBOUNCE_MS);
  };
  return (
    <>
      <input
        id={bound}
        ref={ref}
        type="datetime-local"
        step={1}
        max="9999-12-31T23:59:59"
        aria-label={label}
        aria-invalid={isInvalid}
        aria-describedby={`${bound}-reason`}
        onInput={({ currentTarget }) => type(currentTarget.value)}
      />
      <p id={`${bound}-reason`} class="row bad" role="status">
        {isInvalid &&
          `Enter a complete time. The ${label.toLowerCase()} is still ${formatFullTime(time)}.`}
      </p>
    </>
  );
}
