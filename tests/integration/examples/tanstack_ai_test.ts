/** The resumable answers of examples/tanstack-ai run in Node, with the client and the fake model of TanStack AI. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { DEADLINE_MS } from "../../support/deadline.ts";
import { startListening } from "../../support/ollie.ts";
import { createProjectDirectory, parseExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { copyExample, installExample, readExampleFile, succeed, TYPE_PACKAGES } from "../packages/npm_project.ts";

const EXAMPLE = "tanstack-ai";

const directory = temporaryDirectory();
addEventListener("unload", () => directory[Symbol.dispose]());
const project = await installExample(EXAMPLE, directory.path, { types: true, packages: TYPE_PACKAGES });
const installNats = parseExamples("docs/node.md").find(({ code }) => code.includes("npm install @nats-io"));
await succeed(project, installNats?.code ?? assert.fail("docs/node.md does not install NATS"));

// The suite has a model that it can pause, and several users.
const home = createProjectDirectory(project);
copyExample(EXAMPLE, home);
Deno.writeTextFileSync(`${home}/app.ts`, 'export * from "./fake_app.js";');
cpSync(new URL("tanstack_ai", import.meta.url), home, { recursive: true });

/** Runs `tanstack_ai/answers.js`, which explains the addresses. */
async function runSuite(bus: string, briefBus: string, store = bus): Promise<void> {
  // After a hang, `timeout` stops the suite while its report can still be shown.
  const node = `timeout ${DEADLINE_MS / 1000 - 5} node --test-reporter=tap`;
  const output = await succeed(home, `${node} answers.js '${bus}' '${briefBus}' '${store}'`);
  assert.match(output, /^# pass [1-9]/m);
}

Deno.test("npm start of the example for TanStack AI reads one answer twice", async () => {
  const output = await succeed(project, "NODE_NO_WARNINGS=1 npm start --silent");
  assert.match(output, /^from the model: (.+)\nfrom the bus: \1\n$/);
});

Deno.test("the example for TanStack AI compiles with the library's types", async () => {
  const strictness = "--strict --noUncheckedIndexedAccess --skipLibCheck";
  const modules = "--module nodenext --target esnext --types node --allowImportingTsExtensions";
  await succeed(project, `npx tsc --noEmit ${strictness} ${modules} main.ts client.ts`);
});

Deno.test("the example for TanStack AI works on a SQLite bus", async () => {
  await runSuite(`sqlite:${directory.path}/a.db`, `sqlite:${directory.path}/brief.db`);
});

Deno.test("the example for TanStack AI works at a hub", async () => {
  const route = readExampleFile(`${EXAMPLE}/route.ts`);
  const [, rule] = /`--retention '(.+?)'`/.exec(route) ?? assert.fail("route.ts names no rule");
  const [store, briefStore] = ["hub", "brief-hub"].map((name) => `sqlite:${directory.path}/${name}.db`);
  const hub = await startListening("hub", ["--listen", "0", "--retention", rule, store]);
  await using _hub = hub.running;
  const brief = await startListening("hub", ["--listen", "0", "--retention", rule.replace("=1d", "=1s"), briefStore]);
  await using _brief = brief.running;
  await runSuite(hub.address, brief.address, store);
});

Deno.test("the example for TanStack AI works on NATS", async () => {
  await using nats = await NatsServer.start({ jetStream: true });
  await runSuite(nats.url(), nats.url("brief"));
});
