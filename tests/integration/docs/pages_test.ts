/** The shell examples of each page run, and print what the page says. */
import { globSync } from "node:fs";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";
import { startMosquitto } from "./mosquitto.ts";
import { installOllie } from "../../support/ollie.ts";
import { parseExamples, runPage, runsHere } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Debian's NATS is too old for a move. */
const CURRENT_NATS = `nats-server() { ${NatsServer.program} "$@"; }\n`;

for (const page of globSync("docs/**/*.md").sort()) {
  const code = parseExamples(page).filter(runsHere).map(({ code }) => code).join("");
  if (code === "") continue;
  Deno.test(`the shell examples of ${page} run, and print what it says`, async () => {
    // These pages are for readers who have such servers.
    await using redis = /redis:\/\//.test(code) ? await TestRedis.start() : undefined;
    await using mosquitto = page === "docs/migrating.md" ? await startMosquitto() : undefined;
    const ports = { ...redis && { 6379: redis.port }, ...mosquitto && { 1883: mosquitto.port } };
    // A program that starts ollie cannot use the shell's function.
    using programs = temporaryDirectory();
    if (code.includes("subprocess")) installOllie(programs.path);
    await runPage(page, { ports, definition: `PATH='${programs.path}':$PATH\n${CURRENT_NATS}` });
  });
}
