/** `ollie sub --cursor` into a pipe: the cursor passes only the events that the next program has taken. */
import assert from "node:assert/strict";
import { needsLinux } from "../../support/linux.ts";
import { shell } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { createBus } from "../commands/colors.ts";

const NUMBERS = Array.from({ length: 20 }, (_, at) => `${at + 1}`);

/** Runs a script beside a bus of numbers. Returns its lines, and those of the next run with the cursor `seen`. */
async function runThenResume(script: string): Promise<{ taken: string[]; rest: string[] }> {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  await createBus(bus, NUMBERS.map((number) => ["n", number]));
  const { code, stdout, stderr } = await shell(script, { cwd: directory.path });
  assert.deepEqual([code, stderr], [0, ""]);
  const next = await callOllie(["events", "--cursor", `${directory.path}/seen`, bus]);
  return { taken: stdout.match(/.+/g) ?? [], rest: next.stdout.match(/.+/g) ?? [] };
}

for (const command of ["sub -m", "events"]) {
  Deno.test(`ollie ${command} leaves the events that a loop has not read to the next run`, async () => {
    // The pause would let a subscriber that does not wait fill the pipe.
    const loop = 'while read -r n; do echo "$n"; [ "$n" != 3 ] || { sleep 0.3; exit; }; done';
    const { taken, rest } = await runThenResume(`ollie ${command} --cursor seen ./bus | ${loop}`);
    assert.deepEqual(taken, ["1", "2", "3"]);
    // macOS does not show whether a reader that has gone took the last event.
    assert.deepEqual(rest, NUMBERS.slice(Deno.build.os === "darwin" && rest[0] === "3" ? 2 : 3));
  });
}

Deno.test("a cursor passes no event if the next program reads none", async () => {
  const reader = "until [ -e seen ]; do sleep 0.05; done; sleep 0.3";
  const { rest } = await runThenResume(`ollie sub --all --cursor seen ./bus | { ${reader}; }`);
  assert.deepEqual(rest, NUMBERS);
});

Deno.test("a cursor does not pass an event of which the next program has taken only a part", async () => {
  const { taken, rest } = await runThenResume('ollie events --cursor seen ./bus | { read -r -n 1 n; echo "$n"; }');
  assert.deepEqual({ taken, rest }, { taken: ["1"], rest: NUMBERS });
});

Deno.test("a cursor passes each event that the next program takes", async () => {
  const { taken, rest } = await runThenResume("ollie events --cursor seen ./bus | cat");
  assert.deepEqual({ taken, rest }, { taken: NUMBERS, rest: [] });
});

Deno.test(
  needsLinux("FIONREAD", "a reader with a buffer takes one event at a time, and its last one counts"),
  async () => {
    const { taken, rest } = await runThenResume(
      "for _ in 1 2 3; do ollie sub -m --cursor seen ./bus | head -n 2; done",
    );
    assert.deepEqual({ taken, rest }, { taken: NUMBERS.slice(0, 6), rest: NUMBERS.slice(6) });
  },
);
