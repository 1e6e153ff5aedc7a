/** Installs the npm package of the client as a new user does, then builds and runs a page and a service. */
import assert from "node:assert/strict";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";
import { gunzipSync } from "node:zlib";
import { CLIENT, packModules } from "../../../tools/release/npm_module.ts";
import { ROOT } from "../../../tools/release/program.ts";
import { startHub } from "../../servers/hub/running_hub.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser } from "../browser/browser.ts";
import { removeRecentApis } from "../browser/recent_apis.ts";
import { parseExamples } from "../../support/page.ts";
import { createViteProject, run, succeed, TYPESCRIPT } from "./npm_project.ts";

const OLD_NODE = "node@22.23.3";

const tarball = await packModules(CLIENT);

const SERVICE = `
import { BusError, Spoke } from "@ollie/client";
import { createPubSub, map, pipe } from "@ollie/client/pubsub";

const spoke = new Spoke<{ paid: [customer: string, payload: { euros: number }] }>("ws://127.0.0.1:8080/");
const pubSub = createPubSub(spoke);
await pubSub.publish("paid", "alice@example.com", { euros: 120 });
const payments = pubSub.subscribe("paid", "alice@example.com", { from: "start" });
for await (const euros of pipe(payments, map(({ euros }) => euros.toFixed(2)))) {
  console.log(euros);
  break;
}
await spoke.close();
// @ts-expect-error -- euros are a number
await pubSub.publish("paid", "bob", { euros: "120" }).catch((error) => console.log(error instanceof BusError));
`;

Deno.test("the package has no path of the machine that built it", () => {
  assert(!gunzipSync(tarball).includes(fileURLToPath(ROOT)));
});

Deno.test("the program of docs/browser.md builds in Vite's template, and runs in an old browser", async () => {
  using directory = temporaryDirectory();
  const project = await createViteProject(directory.path, "vanilla-ts", tarball);
  const types: Record<string, string> = { ".html": "text/html", ".js": "text/javascript" };
  await using site = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => {
    const path = new URL(url).pathname;
    const type = types[extname(path)];
    if (type === undefined) return new Response(null, { status: 404 });
    return new Response(Deno.readFileSync(`${project}/dist${path}`), { headers: { "content-type": type } });
  });
  const origin = `http://localhost:${site.addr.port}`;
  await using hub = await startHub(`${directory.path}/bus`, { args: ["--allow-origin", origin] });

  const { code } = parseExamples("docs/browser.md").find(({ language }) => language === "ts") ?? assert.fail();
  Deno.writeTextFileSync(`${project}/src/main.ts`, code.replace("8080", `${hub.port}`));
  Deno.writeTextFileSync(`${project}/src/service.ts`, SERVICE);
  await succeed(project, "npm run build; npx tsc --skipLibCheck false");

  await using browser = await startBrowser();
  const tab = await browser.newPage();
  await removeRecentApis(tab);
  const logged = tab.waitForEvent("console", (message) => message.text() === "Living Room: hello");
  await tab.goto(`${origin}/index.html`);
  await logged;
});

Deno.test("a service in Node uses the package", async (t) => {
  using directory = temporaryDirectory();
  const project = directory.path;
  await using hub = await startHub(`${project}/bus`);
  Deno.writeFileSync(`${project}/client.tgz`, tarball);
  Deno.writeTextFileSync(`${project}/package.json`, '{ "type": "module" }');
  Deno.writeTextFileSync(`${project}/service.ts`, SERVICE.replace("8080", `${hub.port}`));
  await succeed(project, `npm install ./client.tgz ${TYPESCRIPT}`);

  await t.step("it builds, runs and exits, without the executable", async () => {
    assert.deepEqual(Array.from(Deno.readDirSync(`${project}/node_modules/@ollie`), ({ name }) => name), ["client"]);
    await succeed(project, "npx tsc --strict --module nodenext --target es2023 service.ts");
    assert.equal(await succeed(project, "node service.js"), "120.00\ntrue\n");
  });

  await t.step("an old Node gets a sentence", async () => {
    const { success, output } = await run(project, `npx ${OLD_NODE} service.js`);
    assert(!success);
    assert.match(output, /^Error: cannot load @ollie\/client: this runtime is too old; use Node 26 or later/m);
  });

  await t.step("a Node without WebSocket gets a sentence", async () => {
    const { success, output } = await run(project, "node --no-experimental-websocket service.js");
    assert(!success);
    assert.match(output, /cannot connect to ws:\S+: this runtime has no WebSocket; use Node 26 or later$/m);
  });
});
