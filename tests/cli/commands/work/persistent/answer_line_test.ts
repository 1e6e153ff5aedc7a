/** Which lines of a persistent command are answers. */
import assert from "node:assert/strict";
import { parseAnswerLine } from "../../../../../lib/cli/commands/work/persistent/answer_line.ts";

const parse = (line: string) => parseAnswerLine(line, (id) => id === "1");

Deno.test("an answer keeps each digit of its result", () => {
  const result = '{"n": 12345678901234567890, "f": 1.0}';
  assert.deepEqual(parse(`{"result": ${result}, "ack": "1"}\r`), {
    id: "1",
    outcome: { type: "done", result },
    result,
    output: "",
  });
});

Deno.test("an answer takes its reason and its delay from any value", () => {
  assert.deepEqual(parse('{"x": 0, "retry": "1", "reason": {"code": 7}, "delay": 1.5}'), {
    id: "1",
    outcome: { type: "retry", reason: '{"code":7}' },
    delayText: "1.5",
    output: "",
  });
  assert.deepEqual(parse('{"fail": "1", "reason": null}')?.outcome, { type: "fail", reason: undefined });
});

Deno.test("output without a newline may come before an answer", () => {
  for (const output of ["50 %", '{"result": 1}', "\ufeff", "{"]) {
    const answer = parse(`${output}{"n": {}, "release": "1"}`);
    assert.deepEqual([answer?.outcome.type, answer?.output], ["release", output]);
  }
});

Deno.test("a line that names no open job is output", () => {
  for (const line of ["", "null", '{"ack": "2"}', '{"ack": 1}', '{"log": {"ack": "1"}}', 'said {"ack": "1"} twice']) {
    assert.equal(parse(line), undefined, line);
  }
});

Deno.test("an answer that is not JSON fails the attempt", () => {
  const line = '50 %{"ack": "1", "result": NaN}';
  assert.deepEqual([parse(line)?.outcome.type, parse(line)?.output], ["retry", `${line}\n`]);
});
