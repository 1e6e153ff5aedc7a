/** The package in an empty folder: without our lock file, each dependency has the newest version of its range. */
import assert from "node:assert/strict";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { copyTo, exports } from "./published.ts";

Deno.test("a program that imports each entry point passes deno check and runs, with the newest packages", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  // Deno reports type errors only in local files, so this is a copy and no URL.
  copyTo(`${path}/ollie`);
  Deno.removeSync(`${path}/ollie/deno.json`);
  Deno.mkdirSync(`${path}/project`);
  const program = `${Object.values(exports).map((file) => `import "../ollie/${file.slice(2)}";`).join("\n")}
    import { openBus } from "../ollie/mod.ts";
    import { serveHub } from "../ollie/lib/servers/hub/mod.ts";
    await using bus = await openBus("./bus");
    await using hub = await serveHub(bus, { port: 0 });
    await fetch(hub.url + "/pub/color", { method: "POST", body: new Blob(["red"]) });
    for await (const event of bus.subscribe("color", { from: "start", until: "now" })) console.log(event.text());`;
  Deno.writeTextFileSync(`${path}/project/app.ts`, program);
  for (const [args, expected] of [[["check"], ""], [["run", "--allow-all"], "red\n"]] as const) {
    const command = new Deno.Command(Deno.execPath(), {
      args: [...args, "--quiet", "app.ts"],
      cwd: `${path}/project`,
      env: { DENO_DIR: `${path}/cache`, NO_COLOR: "1" },
    });
    const { code, stdout, stderr } = await within(command.output(), `the end of deno ${args[0]}`, 600_000);
    const text = new TextDecoder();
    assert.deepEqual([code, text.decode(stdout)], [0, expected], text.decode(stderr));
  }
});
