/** The npm packages with the tools of their users: the fake timers of tests, and esbuild. */
import assert from "node:assert/strict";
import { CLIENT, packModules } from "../../../tools/release/npm_module.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { RUNTIMES } from "../runtimes.ts";
import { installLibrary, succeed, USER_TOOLS } from "./npm_project.ts";

const directory = temporaryDirectory();
addEventListener("unload", () => directory[Symbol.dispose]());
const project = directory.path;
Deno.writeFileSync(`${project}/client.tgz`, await packModules(CLIENT, { types: false }));
await installLibrary(project, { packages: [...USER_TOOLS, "./client.tgz"] });
for (const name of ["fake_timers_suite.js", "bundled_service.js"]) {
  Deno.copyFileSync(new URL(name, import.meta.url), `${project}/${name}`);
}

/** For each tool, its commands and the start of a test file. */
const TEST_TOOLS = {
  Vitest: {
    commands: ["npx vitest run --testTimeout 30000"],
    code: `import { afterEach, beforeEach, expect, test, vi } from "vitest";
      const [install, restore] = [() => void vi.useFakeTimers(), () => void vi.useRealTimers()];
      const [advance, setTime] = [vi.advanceTimersByTimeAsync, vi.setSystemTime];
      test("an idle bus has no fake timer, so runAllTimers ends", async () => {
        const bus = await (await import("@ollie/ollie")).openBus("sqlite:" + crypto.randomUUID());
        await Promise.all([bus.subscribe("n").ready, bus.work("g", "n", () => {}).ready]);
        expect(vi.getTimerCount()).toBe(0);
        await bus.close();
      });`,
  },
  Jest: {
    commands: ["node --experimental-vm-modules node_modules/jest/bin/jest.js --testTimeout 30000"],
    code: `import { afterEach, beforeEach, jest, test } from "@jest/globals";
      const [install, restore] = [() => void jest.useFakeTimers(), () => void jest.useRealTimers()];
      const [advance, setTime] = [jest.advanceTimersByTimeAsync, jest.setSystemTime];`,
  },
  "node:test": {
    commands: [`timeout 90 '${RUNTIMES.Node}'`],
    code: `import { afterEach, beforeEach, mock, test } from "node:test";
      const [install, restore] = [() => mock.timers.enable({ now: Date.now() }), () => mock.timers.reset()];
      const [advance, setTime] = [(ms) => mock.timers.tick(ms), (time) => mock.timers.setTime(time)];`,
  },
};

for (const [tool, { commands, code }] of Object.entries(TEST_TOOLS)) {
  for (const order of ["before", "after"]) {
    Deno.test(`a bus follows the fake timers that ${tool} installs ${order} the import`, async () => {
      const file = `${tool.replace(":", "-")}-${order}.test.js`;
      const program = `${code}
        import { defineTests } from "./fake_timers_suite.js";
        ${order === "after" ? 'import "@ollie/ollie";' : ""}
        beforeEach(install);
        afterEach(restore);
        const jumps = { advance, setTime: (ms) => setTime(Date.now() + ms) };
        defineTests({ test, load: (path) => import("@ollie/ollie" + path), jumps, restore });`;
      Deno.writeTextFileSync(`${project}/${file}`, program);
      for (const command of commands) await succeed(project, `${command} ${file}`);
    });
  }
}

for (const [format, file] of [["cjs", "bundle.cjs"], ["esm", "bundle.mjs"]]) {
  /** Runs the bundle of a program where it finds no package. */
  const runBundled = async (program: string) => {
    using elsewhere = temporaryDirectory();
    const options = `--bundle --platform=node --format=${format} --log-level=warning`;
    assert.equal(await succeed(project, `npx esbuild ${program} ${options} --outfile=${elsewhere.path}/${file}`), "");
    return await succeed(elsewhere.path, `node --no-warnings ${file}`);
  };

  Deno.test(`a service with a hub runs in esbuild's format ${format}`, async () => {
    assert.equal(await runBundled("bundled_service.js"), "200 true\nrecurring function false\n");
  });

  Deno.test(`the client runs in esbuild's format ${format}`, async () => {
    const program = `import { Spoke } from "@ollie/client"; import { createPubSub } from "@ollie/client/pubsub";
      console.log(typeof Spoke, typeof createPubSub);`;
    Deno.writeTextFileSync(`${project}/client.js`, program);
    assert.equal(await runBundled("client.js"), "function function\n");
  });
}
