import assert from "node:assert/strict";
import * as fc from "../../../lib/conformance/model/fast_check.ts";
import { normalizeTime, parseTime, resolveTime, restoreOffsetSign } from "../../../lib/platform/time/parse.ts";

const ROLES = ["absolute", "future", "start", "end"] as const;

Deno.test("a time may be a date, and keeps its nanoseconds", () => {
  assert.equal(normalizeTime("2026-12-01T08:00:00,123456789+01:00"), "2026-12-01T07:00:00.123456789Z");
  assert.equal(normalizeTime("2026-12-01"), `${new Date("2026-12-01T00:00").toISOString().slice(0, -5)}.000000000Z`);
  for (
    const text of ["1", "2026-13-01", "2027-02-29", "2026-04-31T10:00Z", "2026-12-01T8", "now", "1969-12-31T00:00Z"]
  ) {
    assert.equal(normalizeTime(text), undefined);
  }
});

Deno.test("each spelling of an instant gives the same time, also in a URL whose + is not escaped", async () => {
  const zones = fc.constantFrom("UTC", "Europe/Berlin", "America/St_Johns", "Australia/Lord_Howe", "Etc/GMT+5");
  const property = fc.property(fc.integer({ min: 0, max: 2 ** 32 }), zones, (seconds, zone) => {
    const time = Temporal.Instant.fromEpochMilliseconds(seconds * 1000).toZonedDateTimeISO(zone);
    const [date, clock, { offset }] = [time.toPlainDate(), time.toPlainTime(), time];
    const utc = time.toInstant().toString().slice(0, -1);
    const spellings = [
      `${utc}Z`,
      `${utc}z`.replace("T", "t"),
      `${utc},000 UTC`.replace("T", " "),
      `${utc}Z[${zone}]`,
      `${date}T${clock}${offset}`,
      `${date} ${clock}${offset.replace(":00", "")}`,
      `${date} ${clock}.0 ${offset.replace(":", "")}`,
      time.toString(),
    ];
    // Without its offset, a time in a repeated hour is the first one.
    if (time.toPlainDateTime().toZonedDateTime(zone).equals(time)) spellings.push(`${date} ${clock}[${zone}]`);
    for (const text of spellings) {
      for (const role of ROLES) assert.equal(resolveTime(text, role), `${utc}.000000000Z`, text);
      assert.equal(normalizeTime(restoreOffsetSign(text.replaceAll("+", " "))), `${utc}.000000000Z`, text);
    }
  });
  await fc.assert(property, { seed: 1 });
});

Deno.test("a period's bound outside the years of events is the nearest time, and other such times are refused", () => {
  const bounds = [
    ["0001-01-01T00:00:00Z", "1970-01-01T00:00:00.000000000Z"],
    ["0001-01-01 00:53:28+00:53:28", "1970-01-01T00:00:00.000000000Z"],
    ["1970-01-01[Europe/Berlin]", "1970-01-01T00:00:00.000000000Z"],
    ["9999-12-31 23:59:59[America/New_York]", "9999-12-31T23:59:59.999999999Z"],
  ];
  for (const [text, time] of bounds) {
    assert.deepEqual([resolveTime(text, "start"), resolveTime(text, "end")], [time, time]);
    assert.deepEqual([normalizeTime(text), parseTime(text, "future")], [undefined, undefined]);
  }
});

Deno.test("a time that does not exist in its zone is refused with the reason", () => {
  const refusals = [
    ["2099-07-01 12:00[BST]", '"BST" is not a time zone; name one such as Europe/London or UTC'],
    ["2099-07-01 12:00[Nowhere]", '"Nowhere" is not a time zone; name one such as Europe/Berlin or UTC'],
    ["2026-03-29 02:30[Europe/Berlin]", "the clocks of Europe/Berlin skip that time; write an earlier or a later one"],
    [
      "2026-07-01 12:00+01[Europe/Berlin]",
      "Europe/Berlin does not have the offset +01 at that time; leave out one of them",
    ],
  ];
  for (const [text, reason] of refusals) {
    for (const role of ROLES) assert.deepEqual(resolveTime(text, role), { reason });
  }
});

Deno.test("a date means the start of its day where the clocks skip midnight", () => {
  assert.equal(normalizeTime("2018-11-04[America/Sao_Paulo]"), "2018-11-04T03:00:00.000000000Z");
});

Deno.test("any text is a time in the form of events or a refusal, and never an exception", async () => {
  const digits = (count: number) =>
    fc.string({ unit: fc.constantFrom(..."0001239"), minLength: count, maxLength: count });
  const toDate = ([year, month, day]: string[]) => `${year}-${month}-${day}`;
  const parts = fc.tuple(
    fc.option(fc.tuple(digits(4), digits(2), digits(2)).map(toDate), { nil: "" }),
    fc.constantFrom("", "T", " "),
    fc.array(digits(2), { maxLength: 3 }).map((fields) => fields.join(":")),
    fc.oneof(fc.constantFrom("", "Z", ".5Z", "+23:59", "-01", "w"), fc.string({ unit: "binary", maxLength: 2 })),
    fc.constantFrom("", "[UTC]", "[Pacific/Apia]", "[-01:00]", "[__proto__]"),
  );
  const property = fc.property(parts, fc.constantFrom(...ROLES), (parts, role) => {
    const time = resolveTime(parts.join(""), role, "2026-01-01T00:00:00.000000000Z");
    if (typeof time === "string") assert.equal(normalizeTime(time), time);
  });
  await fc.assert(property, { seed: 1, numRuns: 5000 });
});

Deno.test("a long text is refused in linear time", () => {
  // In quadratic time, each of these would take minutes or hours.
  for (const start of ["", "2026-01-01 00:00:00.", "2026-01-01["]) {
    for (const filler of ["1", " ", ":", "[", "1 "]) {
      assert.equal(parseTime(restoreOffsetSign(`${start}${filler.repeat(1_000_000)}!`), "future"), undefined);
    }
  }
});
