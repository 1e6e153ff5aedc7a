/** The rules of `ollie work --persistent`, for a test of any bus. Each check needs an empty one. */
import assert from "node:assert/strict";
import { openBus } from "../../../../../mod.ts";
import { ollie } from "../../../../support/ollie.ts";
import { callOllie } from "../../../../support/shared_process.ts";
import { publishRows } from "../../work_batches.ts";
import { startWork } from "../../working.ts";

/** Returns a script for `sh` that runs a body for each job, with `$id`, `$payload`, `$attempt` and `answer TYPE [FIELDS]`. */
export function forEachJob(body: string): string {
  return `answer() { printf '{"%s":"%s"%s}\\n' "$1" "$id" "\${2:+,$2}"; }
    while read -r line; do
      id=\${line#*:?} id=\${id%%?,?time*} payload=\${line#*payload?:} payload=\${payload%%,*}
      attempt=\${line##*:} attempt=\${attempt%?}
      ${body}
    done`;
}

/** Drains the group `g` with a persistent script for `sh`. */
export function drain(bus: string, options: string, script: string) {
  const words = [
    "work",
    "-g",
    "g",
    "--persistent",
    "--drain",
    "--backoff",
    "1ms",
    ...options.split(" ").filter(Boolean),
  ];
  return ollie([...words, bus, "--", "sh", "-c", script]);
}

/** Checks each kind of answer, in one process that also prints. */
export async function checkAnswers(bus: string): Promise<void> {
  await publishRows(bus, 4);
  const script = `echo started\n${
    forEachJob(`printf '%s' "$payload/$attempt "
      case $payload/$attempt in
        1/1) answer retry '"reason":"busy"' ;;
        2/*) answer fail '"reason":"no such customer"' ;;
        3/1) if [ -z "$released" ]; then released=1; answer release '"delay":0.001'; else answer ack; fi ;;
        *) answer ack ;;
      esac`)
  }`;
  const { code, stdout, stderr } = await drain(bus, "", script);
  assert.deepEqual(stdout.trim().split(/\s/).sort(), ["0/1", "1/1", "1/2", "2/1", "3/1", "3/1", "started"], stderr);
  assert.match(stderr, /attempt 1 of row \S+ failed: busy\n/);
  assert.match(stderr, /failed: no such customer; the job is dead\n/);
  assert.equal(code, 1);
}

/** Checks that a job which ends its process dies alone, although the process has read others. */
export async function checkCrash(address: string): Promise<void> {
  await publishRows(address, 4);
  const body =
    `if [ $payload = 1 ]; then timeout 0.2 cat >/dev/null; echo broken >&2; exit 3; fi; echo $payload; answer ack`;
  const { code, stdout, stderr } = await drain(address, "--batch 4 --retries 0", forEachJob(body));
  assert.deepEqual([code, ...stdout.trim().split("\n").sort()], [1, "0", "2", "3"], stderr);
  await using bus = await openBus(address);
  const dead = await bus.jobs.jobs("g");
  assert.deepEqual(dead.map(({ state, reason }) => [state, reason]), [["dead", "exit status 3\nbroken"]]);
}

/** Checks that results answer requests, and keep their types. */
export async function checkReplies(bus: string): Promise<void> {
  await publishRows(bus, 1);
  const body = `case $payload in 1) answer ack '"result":"42"' ;; 2) answer ack '"result":[12345678901234567890]' ;;
    3) answer ack "\\"result\\":\\"$(printf %070000d 0)\\"" ;; *) answer fail '"reason":"unknown"' ;; esac`;
  await using _worker = await startWork(
    bus,
    ["--persistent", "--batch", "2", "--reply", "-e", "ask"],
    forEachJob(body),
  );
  const ask = (text: string) => callOllie(["request", "-d", text, bus, "ask"]);
  await using typed = await openBus(bus);
  assert.equal((await typed.request("ask", 1)).detail, "42");
  assert.equal((await ask("1")).stdout, "42");
  assert.equal((await ask("2")).stdout, "[12345678901234567890]");
  assert.equal((await ask("3")).stdout, "0".repeat(70_000));
  assert.match((await ask("4")).stderr, /failed: unknown\n/);
}
