/**
 * Schemathesis sends valid and invalid requests that it derives from `/openapi.json`, and checks each response against
 * the document. They are the same in each run. `FUZZ_EXAMPLES=200` sends so many random ones for each operation.
 */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { reply } from "../../../lib/core/bus/request.ts";
import { startHub } from "../../servers/hub/running_hub.ts";
import { awaitReady } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const TOKEN = "a-token-that-allows-everything";

const CHECKS = [
  "not_a_server_error",
  "status_code_conformance",
  "content_type_conformance",
  "response_headers_conformance",
  "response_schema_conformance",
];

Deno.test("Schemathesis finds no server error, and no response outside the document", async () => {
  using directory = temporaryDirectory();
  await Deno.writeTextFile(`${directory.path}/tokens`, `${TOKEN} tester all\n`, { mode: 0o600 });
  await using hub = await startHub(`sqlite:${directory.path}/bus.db`, {
    args: ["--no-sync", "--tokens", `${directory.path}/tokens`],
  });
  const url = `http://127.0.0.1:${hub.port}`;
  const authorization = `Bearer ${TOKEN}`;
  for (const path of ["order.new", "image.new", "alarm?due=1d", "backup?cron=0+3+1+1+*"]) {
    const response = await fetch(`${url}/pub/${path}`, { method: "POST", body: '{"n":5}', headers: { authorization } });
    assert.equal(response.status, 200, await response.text());
  }

  await using bus = new SqliteBus(`${directory.path}/bus.db`);
  const requests = await awaitReady(bus.subscribe("echo"));
  const answering = Array.fromAsync(requests, (request) => reply(bus, request, request.payload));

  const examples = Deno.env.get("FUZZ_EXAMPLES");
  const { success, stdout, stderr } = await new Deno.Command("schemathesis", {
    args: [
      "run",
      `${url}/openapi.json?forms=all`,
      `--header=Authorization: ${authorization}`,
      `--checks=${CHECKS.join()}`,
      "--phases=examples,coverage,fuzzing",
      // These two would fail on a slow machine.
      "--suppress-health-check=all",
      "--request-timeout=120",
      ...examples === undefined ? ["--generation-deterministic", "--max-examples=5"] : [`--max-examples=${examples}`],
    ],
    cwd: directory.path,
    env: { HUB: url, TOKEN, SCHEMATHESIS_HOOKS: `${import.meta.dirname}/hooks.py`, PYTHONDONTWRITEBYTECODE: "1" },
  }).output();
  await requests.return();
  await answering;
  const report = await new Blob([stdout, stderr]).text();
  assert(success, report);
  assert.match(report, /Selected: (\d+)\/\1\s+Tested: \1\b/);
});
