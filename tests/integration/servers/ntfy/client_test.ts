/** `ollie hub --ntfy` with the client of ntfy, and the worker of docs/ntfy.md. */
import assert from "node:assert/strict";
import { parseMessages, serveDirectory } from "../../../servers/ntfy/served_directory.ts";
import { within } from "../../../support/deadline.ts";
import { Running, shell } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { parseExamples } from "../../../support/page.ts";
import { startNtfy } from "./ntfy_server.ts";

/** Runs a program to its end. Returns what it prints. */
async function output(program: string, ...args: string[]): Promise<string> {
  const { stdout } = await within(new Deno.Command(program, { args }).output(), `the end of ${program}`);
  return new TextDecoder().decode(stdout);
}

Deno.test("the command of ntfy publishes and subscribes", async () => {
  await using served = serveDirectory();
  const backup = `${served.url}/backup`;
  const options = ["--title", "Backup", "--tags", "warning", "--priority", "max"];
  await output("ntfy", "publish", ...options, backup, "full");
  const details = { title: "Backup", priority: 5, tags: ["warning"] };
  const message = { event: "message", topic: "backup", message: "full", ...details };
  assert.deepEqual(parseMessages(await output("ntfy", "subscribe", "--poll", backup)), [message]);
  await using subscriber = new Running(["ntfy", "subscribe", "--since", "all", backup]);
  assert.deepEqual(parseMessages(await subscriber.stdout.next() ?? ""), [message]);
  await served.bus.publish("backup", "done");
  const next = { event: "message", topic: "backup", message: "done" };
  assert.deepEqual(parseMessages(await subscriber.stdout.next() ?? ""), [next]);
});

Deno.test("the job in docs/ntfy.md forwards a readable alert to ntfy's own server", async () => {
  using directory = temporaryDirectory();
  await using ntfy = await startNtfy();
  const [forward] = parseExamples("docs/ntfy.md").filter(({ code }) => code.includes("ollie work"));
  const run = (code: string) =>
    shell(code.replaceAll("/tmp/a", "./bus").replaceAll("https://ntfy.sh", ntfy.url), { cwd: directory.path });
  const failed = await run(`ollie pub -d /home /tmp/a nightly
    ollie work -g backup -e nightly --announce --retries 0 --drain /tmp/a -- false`);
  assert.equal(failed.code, 1, failed.stderr);
  const forwarded = await run(forward.code.replace("ollie work", "ollie work --drain"));
  assert.equal(forwarded.code, 0, forwarded.stderr);
  const { title, priority, message } = JSON.parse(
    await output("ntfy", "subscribe", "--poll", `${ntfy.url}/YOUR-TOPIC`),
  );
  assert.deepEqual([title, priority, message], ["A job failed", 4, "backup failed on nightly: exit status 1"]);
});
