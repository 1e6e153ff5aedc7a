/** The tables of docs/migrating.md are true: each row does the same with the other library and with Ollie. */
import assert from "node:assert/strict";
import { writeNamedExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";
import { installLibrary, MIGRATION_PACKAGES, succeed } from "../packages/npm_project.ts";

const directory = temporaryDirectory();
addEventListener("unload", () => directory[Symbol.dispose]());
const project = directory.path;
await installLibrary(project, { packages: MIGRATION_PACKAGES });
writeNamedExamples("docs/access.md", project);

/** Runs a file of Node's test runner in the project. */
async function runSuite(name: string, variables = ""): Promise<void> {
  Deno.copyFileSync(new URL(`migrating/${name}`, import.meta.url), `${project}/${name}`);
  const output = await succeed(project, `${variables} node --test-reporter tap --test-force-exit ${name}`);
  assert.match(output, /^# pass [1-9]/m);
}

Deno.test("each row of the table for BullMQ is true", async () => {
  await using redis = await TestRedis.start();
  await runSuite("bullmq.js", `REDIS_PORT=${redis.port}`);
});

Deno.test("each row of the table for Socket.IO is true, with the logins of the page on access", async () => {
  Deno.copyFileSync(new URL("migrating/app.mjs", import.meta.url), `${project}/app.mjs`);
  await runSuite("socket_io.js");
});
