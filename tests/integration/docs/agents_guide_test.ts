/** The resumable answers of docs/guides/agents.md run in Node, with the client and the fake model of TanStack AI. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { DEADLINE_MS } from "../../support/deadline.ts";
import { startListening } from "../../support/ollie.ts";
import { createProjectDirectory, parseExamples, writeNamedExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { CHAT_PACKAGES, installLibrary, succeed } from "../packages/npm_project.ts";

const PAGE = "docs/guides/agents.md";

const directory = temporaryDirectory();
addEventListener("unload", () => directory[Symbol.dispose]());
await installLibrary(directory.path, { types: true, packages: CHAT_PACKAGES });
const installNats = parseExamples("docs/guides/node.md").find(({ code }) => code.includes("npm install @nats-io"));
await succeed(directory.path, installNats?.code ?? assert.fail("the guide to Node does not install NATS"));

const home = createProjectDirectory(directory.path);
writeNamedExamples(PAGE, home);
Deno.writeTextFileSync(`${home}/app.ts`, 'export * from "./fake_app.js";');
cpSync(new URL("agents", import.meta.url), home, { recursive: true });

/** Runs `agents/answers.js`, which explains the addresses. */
async function runSuite(bus: string, briefBus: string, store = bus): Promise<void> {
  // After a hang, `timeout` stops the suite while its report can still be shown.
  const node = `timeout ${DEADLINE_MS / 1000 - 5} node --test-reporter=tap`;
  const output = await succeed(home, `${node} answers.js '${bus}' '${briefBus}' '${store}'`);
  assert.match(output, /^# pass [1-9]/m);
}

Deno.test("the recipe for TanStack AI compiles with the library's types", async () => {
  const strictness = "--strict --noUncheckedIndexedAccess --skipLibCheck --allowJs";
  const modules = "--module nodenext --target esnext --types node --allowImportingTsExtensions";
  await succeed(home, `npx tsc --noEmit ${strictness} ${modules} route.ts client.ts`);
});

Deno.test("the recipe for TanStack AI works on a SQLite bus", async () => {
  await runSuite(`sqlite:${directory.path}/a.db`, `sqlite:${directory.path}/brief.db`);
});

Deno.test("the recipe for TanStack AI works at a hub", async () => {
  const [, rule] = /`--retention '(.+?)'`/.exec(Deno.readTextFileSync(PAGE)) ?? assert.fail("the guide has no rule");
  const [store, briefStore] = ["hub", "brief-hub"].map((name) => `sqlite:${directory.path}/${name}.db`);
  const hub = await startListening("hub", ["--listen", "0", "--retention", rule, store]);
  await using _hub = hub.running;
  const brief = await startListening("hub", ["--listen", "0", "--retention", rule.replace("=1d", "=1s"), briefStore]);
  await using _brief = brief.running;
  await runSuite(hub.address, brief.address, store);
});

Deno.test("the recipe for TanStack AI works on NATS", async () => {
  await using nats = await NatsServer.start({ jetStream: true });
  await runSuite(nats.url(), nats.url("brief"));
});
