/** The README, pasted into the default shell of macOS. In an unconfigured interactive zsh, `#` begins no comment. */
import assert from "node:assert/strict";
import { installOllie, Running } from "../../support/ollie.ts";
import { parseExamples, runsHere } from "../../support/page.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("the commands of the README work when they are pasted into one interactive zsh", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  installOllie(`${path}/bin`);
  // `.ci/run` runs the tasks. Here, it is enough that they get the right arguments.
  Deno.writeTextFileSync(`${path}/bin/npx`, '#!/bin/sh\necho "npx $*"\n', { mode: 0o755 });
  const port = await freePort();
  const variables = [`PATH=${path}/bin:${Deno.env.get("PATH")}`, "PS1=", "PS2="];
  // `timeout` passes a signal on to the servers in the background.
  await using zsh = new Running(["env", "-C", path, ...variables, "timeout", "600", "zsh", "-f", "-i", "+m"]);
  using _stop = { [Symbol.dispose]: () => zsh.signal("SIGTERM") };
  for (const example of parseExamples("README.md")) {
    const { code, mark, prints = "" } = example;
    const isTask = code.startsWith("npx ");
    if (!isTask && !runsHere(example)) continue;
    const pasted = code.replaceAll("/tmp/", `${path}/`).replace("ollie hub ", "ollie hub --listen 8080 ");
    await zsh.write(`${pasted.replaceAll("8080", `${port}`)}echo "\\nstatus $?"\n`);
    let printed = "";
    for (let line; (line = await zsh.stdout.next()) !== "status 0"; printed += `${line}\n`) {
      assert(line !== undefined && !line.startsWith("status "), `this failed:\n${code}`);
    }
    if (mark === "background") await zsh.listening();
    else if (isTask) assert.equal(printed.trim(), code.replace(/ +#.*/, "").trim());
    else if (prints !== "") assert.equal(printed.trim(), prints.trim(), code);
  }
  await zsh.write("kill %1 %2 && wait; exit\n");
  assert.equal((await zsh.status).code, 0);
});
