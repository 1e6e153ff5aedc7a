/** The commands of docs/reference/redis.md: they run, and print what the page says. */
import assert from "node:assert/strict";
import { shell } from "../../support/ollie.ts";
import { parseExamples } from "../../support/page.ts";
import { CLIENT, TestRedis } from "../backends/redis/redis_server.ts";

const DOCUMENT = Deno.readTextFileSync(new URL("../../../docs/reference/redis.md", import.meta.url));

Deno.test("the commands of docs/reference/redis.md print what the page says", async () => {
  await using server = await TestRedis.start();
  const commands = Array.from(DOCUMENT.matchAll(/^```sh\n([^]*?)^```/gm), ([, block]) => block.trim().split("\n"))
    .flat();
  assert(commands.length >= 10);
  const printed = [];
  for (const command of commands) {
    const { code, stdout, stderr } = await shell(
      command.replaceAll("127.0.0.1", `127.0.0.1:${server.port}`).replace("redis-cli", `${CLIENT} -p ${server.port}`),
    );
    assert.deepEqual([code, stderr], [0, ""], command);
    if (command.startsWith("ollie events")) printed.push(stdout);
  }
  const [all, latest, last] = printed;
  assert.equal(all + latest, parseExamples("docs/reference/redis.md")[0].prints);
  assert(DOCUMENT.includes(`The last command prints \`${last.trim()}\`.`), last);
});
