/** Local times and crontab lines mean what they mean to `date` and to cron. */
import assert from "node:assert/strict";
import { CronSchedule } from "../../lib/platform/time/cron.ts";
import { importCroner } from "../../lib/platform/time/croner.ts";
import { OLLIE_IN_SHELL, shell } from "../support/ollie.ts";
import { temporaryDirectory } from "../support/temporary.ts";

const croner = await importCroner();

const DAY_MS = 86_400_000;

/** Runs a script where a zone file is mounted over the target of `/etc/localtime`, as Docker does. */
function runInZone(file: string, script: string, cwd: string) {
  const mounted = `mount --bind ${file} /etc/localtime\nollie() { ${OLLIE_IN_SHELL} "$@"; }\n${script}`;
  return shell('unset TZ; unshare --mount bash -e -c "$SCRIPT"', { cwd, env: { SCRIPT: mounted } });
}

for (const zone of ["Europe/Berlin", "Europe/London", "Asia/Kolkata", "Australia/Sydney", "America/St_Johns"]) {
  Deno.test(`local times are those of date when ${zone} is mounted over /etc/localtime`, async () => {
    using directory = temporaryDirectory();
    const { stdout, stderr } = await runInZone(
      `/usr/share/zoneinfo/${zone}`,
      `date -u -d @$(date -d 2099-07-01T03:00 +%s) +%FT%T.000000000Z
      ollie pub --at 2099-07-01T03:00 -d '' ./bus once
      ollie later --json ./bus | jq -r .time
      date -u -d @$(date -d 2020-07-01T03:00 +%s) +%FT%T.000000000Z
      echo '{"topic":"a","payload":"","time":"2020-07-01T03:00"}' | ollie pub -f json ./bus
      ollie events --since 2020-07-01T03:00 --until 2020-07-01T03:01 -f '{time}' ./bus`,
      directory.path,
    );
    const [due, actualDue, time, actualTime] = stdout.split("\n");
    assert.deepEqual([actualDue, actualTime, stderr], [due, time, ""]);
  });
}

Deno.test("a local time is refused when a zone without a name is mounted over /etc/localtime", async () => {
  using directory = temporaryDirectory();
  const prepare = await shell("echo 'Zone Own 3:20 - OWN' | zic -d . -", { cwd: directory.path });
  assert.equal(prepare.code, 0, prepare.stderr);
  const { code, stderr } = await runInZone("Own", "ollie pub --at 2099-07-01T03:00 -d '' ./bus a", directory.path);
  assert.equal(code, 2);
  assert.match(stderr, /the local time zone is unknown; set TZ/);
});

/** The fields DAY and WEEKDAY, with the days that each stands for. */
const DAYS: Record<string, (day: number) => boolean> = {
  "*": () => true,
  "*/2": (day) => day % 2 === 1,
  "*/10": (day) => day % 10 === 1,
  "1-31/2": (day) => day % 2 === 1,
  "1-7": (day) => day <= 7,
  "13,31": (day) => day === 13 || day === 31,
};
const WEEKDAYS: Record<string, (weekday: number) => boolean> = {
  "*": () => true,
  "1": (weekday) => weekday === 1,
  "*/2": (weekday) => weekday % 2 === 0,
  "*/7": (weekday) => weekday === 0,
  "5-7": (weekday) => weekday >= 5 || weekday === 0,
  "0-6": () => true,
  "mon-wed": (weekday) => weekday >= 1 && weekday <= 3,
};

Deno.test("an expression occurs on the days that crontab(5) describes", () => {
  const start = Date.UTC(2027, 0, 1);
  const dates = Array.from({ length: 2 * 365 }, (_, i) => new Date(start + i * DAY_MS));
  for (const [day, matchesDay] of Object.entries(DAYS)) {
    for (const [weekday, matchesWeekday] of Object.entries(WEEKDAYS)) {
      const needed = day.startsWith("*") || weekday.startsWith("*") ? 2 : 1;
      const expected = dates.filter((date) =>
        +matchesDay(date.getUTCDate()) + +matchesWeekday(date.getUTCDay()) >= needed
      );
      for (const expression of [`0 0 ${day} * ${weekday}`, `0 0 0 ${day} * ${weekday}`]) {
        const schedule = new CronSchedule(croner, expression, "UTC");
        let last = start - 1;
        assert.deepEqual(expected.map(() => new Date(last = schedule.next(last))), expected, expression);
      }
    }
  }
});
