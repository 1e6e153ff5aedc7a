/**
 * Runs the examples of the README and of docs/9p.md that need a mount, on a Linux kernel. They must print
 * what the pages say.
 */
import assert from "node:assert/strict";
import { shell, startServer } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { parseSections, runInGuest } from "../interop/guest.ts";
import { parseExamples } from "../../support/page.ts";

Deno.test("the mounts of README.md and docs/9p.md show what the pages say", async () => {
  using directory = temporaryDirectory();
  await using servers = new AsyncDisposableStack();
  const expected: Record<string, string> = {};
  let script = "";
  for (const [page, bus] of [["README.md", "a"], ["docs/9p.md", "b"]]) {
    const { running, address } = await startServer("--listen", "tcp:127.0.0.1:0", `${directory.path}/${bus}`);
    servers.use(running);
    const port = address.replace("tcp:127.0.0.1:", "");
    // The mount shows the events that the page has published.
    const publishing = parseExamples(page).flatMap(({ code }) => code.match(/^ollie pub .*\n/gm) ?? []).join("");
    await shell(publishing.replaceAll("/tmp/a", `${directory.path}/${bus}`));
    const examples = parseExamples(page).filter(({ mark }) => mark === "mount");
    assert(examples.length > 0);
    for (const [i, { prints = "" }] of examples.entries()) expected[`${page} ${i}`] = prints;
    const commands = examples.map(({ code }, i) => `echo "== ${page} ${i}"\n${code}`).join("").replaceAll("sudo ", "")
      .replaceAll("trans=unix", `trans=tcp,port=${port}`).replaceAll("/tmp/a.9p", "10.0.2.2");
    // In a shell of its own, since the examples leave files open.
    script += `(\n${commands})\n`;
  }
  // To boot a kernel takes long, so both pages use the same one.
  const { end: _, ...printed } = parseSections(await runInGuest(`${script}echo "== end"\n`));
  assert.deepEqual(printed, expected);
});
