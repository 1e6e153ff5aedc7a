/** The recipes of examples/node-service run from the npm package, each with its real tool. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { type JobState, openBus } from "../../../mod.ts";
import { until, within } from "../../support/deadline.ts";
import { end, Running } from "../../support/ollie.ts";
import { createProjectDirectory } from "../../support/page.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import {
  COMMONJS_PACKAGES,
  copyExample,
  installLibrary,
  NEXT_PACKAGES,
  PATH_WITH_NODE,
  readExampleFile,
  RECIPE_PACKAGES,
  succeed,
} from "../packages/npm_project.ts";

const EXAMPLE = "node-service";

const directory = temporaryDirectory();
addEventListener("unload", () => directory[Symbol.dispose]());
await installLibrary(directory.path, { types: true, packages: RECIPE_PACKAGES });

/** The environment of the tools, which must not contact their makers. */
const ENV = [
  `PATH=${PATH_WITH_NODE}:${directory.path}/node_modules/.bin`,
  "NEXT_TELEMETRY_DISABLED=1",
  // `next dev` has no switch for its check of versions, so that gets a proxy which does not exist.
  "NODE_USE_ENV_PROXY=1",
  "https_proxy=http://127.0.0.1:1",
  "PM2_DISCRETE_MODE=1",
  "PM2_DISABLE_VERSION_CHECK=1",
  "PM2_HOME=pm2",
];

/** Code for the handler, which then runs until the file `finish` exists. */
const LONG_JOB =
  `const [{ existsSync }, { setTimeout }] = [await import("node:fs"), await import("node:timers/promises")];
  while (!existsSync("finish")) await setTimeout(10, undefined, { signal: job.signal });`;

/** The example's `closeTimeoutMs`, and a shorter one. That still exceeds the default of PM2's `kill_timeout`. */
const CLOSE_TIMEOUT_MS = { 5000: 2000 };

/** Keeps the example's timeouts from ending a job or a request on a slow machine. */
const NO_TIMEOUTS = { 5000: 3_600_000 };

/** Writes the files of the example into a new directory of the project. Also opens the bus that they use. */
async function createShop(timeouts: Record<number, number> = CLOSE_TIMEOUT_MS) {
  const home = createProjectDirectory(directory.path);
  const port = await freePort();
  copyExample(EXAMPLE, home, { 3000: port, ...timeouts });
  Deno.copyFileSync(`${directory.path}/package.json`, `${home}/package.json`);
  const compilerOptions = {
    strict: true,
    allowImportingTsExtensions: true,
    moduleResolution: "bundler",
    module: "esnext",
  };
  Deno.writeTextFileSync(`${home}/tsconfig.json`, JSON.stringify({ compilerOptions }));
  const source = Deno.readTextFileSync(`${home}/shop.ts`);
  const bus = await openBus(`sqlite:${dirname(home)}/service.db`);
  return {
    home,
    port,
    bus,
    start: (...command: string[]) => new Running(["env", "-C", home, ...ENV, ...command]),
    succeed: (script: string) => succeed(home, `export ${ENV.join(" ")}; ${script}`),
    /** Saves shop.ts with code in the place where its handler sends an invoice. */
    editHandler(code: string): void {
      assert.match(source, /\/\/ Send the invoice/);
      Deno.writeTextFileSync(`${home}/shop.new`, source.replace(/\/\/ Send the invoice.*/, code));
      Deno.renameSync(`${home}/shop.new`, `${home}/shop.ts`);
    },
    [Symbol.asyncDispose]: () => bus.close(),
  };
}

type Shop = Awaited<ReturnType<typeof createShop>>;

/** Waits until a process prints a line with this text. */
async function waitForLine(running: Running, text: string): Promise<void> {
  for (let line; !(line = await running.stdout.next())?.includes(text);) {
    if (line === undefined) assert.fail(`no line has ${text}: ${(await running.stderr.rest()).join("\n")}`);
  }
}

/** Posts an order to the service, and waits for its invoice. */
async function placeOrder({ bus, port }: Shop): Promise<void> {
  await using invoices = bus.subscribe("order.invoiced:*");
  await invoices.ready;
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: '{"cents":990}' };
  const response = await fetch(`http://127.0.0.1:${port}/orders`, request);
  assert.equal(response.status, 200, await response.text());
  assert.deepEqual((await within(invoices.next(), "the invoice")).value?.detail, { cents: 990 });
}

/** Waits until the service has begun to close its bus. Its idle worker leaves first. */
function waitUntilStopping({ bus }: Shop): Promise<void> {
  return until("no idle worker", async () => (await bus.jobs.workers("payments")).length === 0);
}

/** Waits until the job of an order is in a state. Returns the results of its attempts. */
async function waitForJob({ bus }: Shop, id: string, state: JobState): Promise<string> {
  await until("the groups", async () => (await bus.jobs.list()).length === 2);
  await until(`a job that is ${state}`, async () => (await bus.jobs.job("invoices", id))?.state === state);
  return `${(await bus.jobs.job("invoices", id))?.attempts.map(({ status }) => status)}`;
}

/**
 * Saves a version of the handler, and checks that a reload leaves one worker in each group, which has the new code.
 *
 * @param order places an order, and waits for its invoice
 */
async function expectReload(shop: Shop, version: number, order: () => Promise<void>): Promise<void> {
  const { bus } = shop;
  shop.editHandler(`await bus.publish("reply.version", ${version});`);
  const runsVersion = async () => {
    await order();
    await using last = bus.subscribe("reply.version", { from: "latest", until: "now" });
    return (await last.next()).value?.detail === version;
  };
  await until(`version ${version} of the handler`, runsVersion);
  for (const group of ["invoices", "payments"]) {
    await until(`one worker of ${group}`, async () => (await bus.jobs.workers(group)).length === 1);
  }
  assert(await runsVersion());
}

Deno.test("the example's test passes in Vitest", async () => {
  await using shop = await createShop();
  assert.match(await shop.succeed("vitest run --testTimeout 100000"), /Tests +1 passed/);
});

Deno.test("Fastify serves the hub beside its own routes, and closes it with its clients", async () => {
  await using shop = await createShop();
  await using service = shop.start("node", "fastify.ts");
  await waitForLine(service, "listening on");
  await placeOrder(shop);

  await using client = await openBus(`ws://127.0.0.1:${shop.port}/bus/`);
  await using colors = client.subscribe("color");
  await colors.ready;
  const stream = await fetch(`http://127.0.0.1:${shop.port}/bus/sub/color`);
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: '{"red":1}' };
  await (await fetch(`http://127.0.0.1:${shop.port}/bus/pub/color`, request)).body?.cancel();
  assert.deepEqual((await within(colors.next(), "the event")).value?.detail, { red: 1 });

  await end(service);
  assert.match(await stream.text(), /"red":1/);
});

for (const program of ["server.ts", "fastify.ts"]) {
  Deno.test(`${program} finishes its running job if one Ctrl-C arrives twice`, async () => {
    await using shop = await createShop(NO_TIMEOUTS);
    shop.editHandler(LONG_JOB);
    await using service = shop.start("node", program);
    await waitForLine(service, "http://");
    const { id } = await shop.bus.publish("order.placed:7", { cents: 990 });
    await waitForJob(shop, id, "running");
    await until("the idle worker", async () => (await shop.bus.jobs.workers("payments")).length === 1);
    service.signal("SIGINT");
    await waitUntilStopping(shop);
    service.signal("SIGINT");
    Deno.writeTextFileSync(`${shop.home}/finish`, "");
    assert.equal((await within(service.status, "the end of the service")).code, 0);
    assert.equal(await waitForJob(shop, id, "done"), "done");
  });
}

Deno.test("server.ts answers a request that is open at SIGTERM", async () => {
  await using shop = await createShop(NO_TIMEOUTS);
  const route = `server.removeAllListeners("request").on("request", async (request, response) => {
    process.kill(process.pid, "SIGTERM");
    while (server.listening) await new Promise((resolve) => setTimeout(resolve, 10));
    await bus.publish("order.paid:7", { cents: 990 });
    response.setHeader("connection", "close").end("stored");
  });`;
  Deno.writeTextFileSync(`${shop.home}/server.ts`, route, { append: true });
  await using service = shop.start("node", "server.ts");
  await waitForLine(service, "http://");
  assert.equal(await (await fetch(`http://127.0.0.1:${shop.port}/`)).text(), "stored");
  assert.equal((await within(service.status, "the end of the service")).code, 0);
});

Deno.test("a running job keeps its worker when a dev server in that process reads each file of the project", async () => {
  await using shop = await createShop();
  shop.editHandler(`const fs = await import("node:fs");
    for (const file of fs.readdirSync(".", { recursive: true })) if (fs.statSync(file).isFile()) fs.readFileSync(file);
    console.log("scanned");
    ${LONG_JOB}`);
  await using worker = shop.start("node", "worker.ts");
  const { id } = await shop.bus.publish("order.placed:7", { cents: 990 });
  await waitForLine(worker, "scanned");
  // This removes each worker whose process has lost its lock.
  assert.equal((await shop.bus.jobs.workers("invoices")).length, 1);
  Deno.writeTextFileSync(`${shop.home}/finish`, "");
  assert.equal(await waitForJob(shop, id, "done"), "done");
});

Deno.test("a CommonJS project compiles with TypeScript 5, and runs in Node and in Jest", async () => {
  using project = temporaryDirectory();
  const compilerOptions = { module: "commonjs", target: "ES2021", strict: true, skipLibCheck: true, outDir: "dist" };
  const files = {
    "package.json": "{}",
    "jest.config.cjs": readExampleFile(`${EXAMPLE}/jest.config.cjs`),
    "tsconfig.json": JSON.stringify({ compilerOptions, files: ["main.ts"] }),
    "main.ts": `import { openBus } from "@ollie/ollie";
      import { createHubHandler } from "@ollie/ollie/hub";
      export async function main() {
        const bus = await openBus<{ n: [number] }>("sqlite:" + process.pid + ".db");
        const hub = await createHubHandler(bus, { anonymous: true });
        await bus.work("g", "n", ({ detail }) => 2 * detail, { reply: true }).ready;
        const { detail } = await bus.request<number>("n", 21);
        await hub.close();
        await bus.close();
        return detail;
      }`,
    "main.spec.ts": `import { expect, test } from "@jest/globals";
      import { main } from "./main";
      test("main", async () => expect(await main()).toBe(42), 100_000);`,
  };
  for (const [name, text] of Object.entries(files)) Deno.writeTextFileSync(`${project.path}/${name}`, text);
  await succeed(project.path, `npm install '${directory.path}/ollie.tgz' ${COMMONJS_PACKAGES.join(" ")}`);
  const runMain = `node --no-warnings -e 'require("./dist/main").main().then(console.log)'`;
  assert.equal(await succeed(project.path, `npx tsc; ${runMain}`), "42\n");
  assert.match(await succeed(project.path, "npx jest main.spec.ts"), /Tests: +1 passed/);
});

Deno.test("a long job outlasts two reloads by PM2 without a failure", async () => {
  await using shop = await createShop();
  shop.editHandler(LONG_JOB);
  await using _daemon = { [Symbol.asyncDispose]: async () => void await shop.succeed("pm2 kill") };
  await shop.succeed("pm2 start ecosystem.config.cjs");
  const { id } = await shop.bus.publish("order.placed:7", { cents: 990 });
  for (let reloads = 0; reloads < 2; reloads++) {
    await waitForJob(shop, id, "running");
    await shop.succeed("pm2 reload shop");
  }
  Deno.writeTextFileSync(`${shop.home}/finish`, "");
  assert.match(await waitForJob(shop, id, "done"), /^(released,){2,}done$/);
});

Deno.test("a reload by bun --hot leaves one worker, with the new code", async () => {
  await using shop = await createShop();
  await using _worker = shop.start("bun", "--hot", "worker.ts");
  async function order(): Promise<void> {
    const { id } = await shop.bus.publish("order.placed:7", { cents: 990 });
    await waitForJob(shop, id, "done");
  }
  await order();
  for (const version of [1, 2]) await expectReload(shop, version, order);
});

Deno.test("Next.js runs the workers beside its routes", async (t) => {
  await succeed(directory.path, `npm install ${NEXT_PACKAGES.join(" ")}`);
  await using shop = await createShop();
  async function startNext(mode: "start" | "dev", ...env: string[]) {
    const server = shop.start(...env, "next", mode, "--hostname", "127.0.0.1", "--port", `${shop.port}`);
    const stop = async () => {
      // `next dev` has a child process, which SIGKILL would leave behind.
      server.signal("SIGTERM");
      await within(server.status, `the end of next ${mode}`);
      await server[Symbol.asyncDispose]();
    };
    await waitForLine(server, "Ready");
    return { [Symbol.asyncDispose]: stop };
  }
  const { id } = await shop.bus.publish("order.placed:7", { cents: 1250 });

  await t.step("next build checks the types of all files of the example, and runs no job", async () => {
    shop.editHandler(LONG_JOB);
    await shop.succeed("next build");
    assert.deepEqual(await shop.bus.jobs.list(), []);
  });

  await t.step("next start runs the waiting job, and releases it at a signal", async () => {
    await using _server = await startNext("start", "NEXT_MANUAL_SIG_HANDLE=true");
    await waitForJob(shop, id, "running");
  });

  await t.step("next start finishes that job, and those of its route, with one worker", async () => {
    Deno.writeTextFileSync(`${shop.home}/finish`, "");
    await using _server = await startNext("start");
    assert.equal(await waitForJob(shop, id, "done"), "released,done");
    await placeOrder(shop);
    assert.equal((await shop.bus.jobs.workers("invoices")).length, 1);
  });

  await t.step("an edit under next dev leaves one worker, with the new code", async () => {
    await using _server = await startNext("dev");
    await placeOrder(shop);
    for (const version of [1, 2]) await expectReload(shop, version, () => placeOrder(shop));
  });
});
