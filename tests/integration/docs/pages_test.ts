/** The shell examples of the guides run, and print what the pages say. */
import { globSync } from "node:fs";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";
import { startMosquitto } from "./mosquitto.ts";
import { parseExamples, runPage, runsHere } from "../../support/page.ts";

/** Pages with tests of their own: they need events, servers or handlers that they do not make. */
const TESTED_ELSEWHERE =
  /\/(9p|access|files|history|home-server|http|hub|install|iroh|monitoring|mqtt|ntfy|redis|scale|troubleshooting|webhooks|work|\w+-protocol|systemd\/README)\.md$/;

/** Debian's NATS is too old for a move. */
const CURRENT_NATS = `nats-server() { ${NatsServer.program} "$@"; }\n`;

const pages = globSync("docs/**/*.md").filter((path) => !TESTED_ELSEWHERE.test(path)).sort();

for (const page of pages) {
  const code = parseExamples(page).filter(runsHere).map(({ code }) => code).join("");
  if (code === "") continue;
  Deno.test(`the shell examples of ${page} run, and print what it says`, async () => {
    if (/(move|machines)\.md$/.test(page)) return await runPage(page, { definition: CURRENT_NATS });
    if (page !== "docs/guides/migrating.md") return await runPage(page);
    // This page is for readers who have such servers.
    await using redis = await TestRedis.start();
    await using mosquitto = await startMosquitto();
    await runPage(page, { ports: { 6379: redis.port, 1883: mosquitto.port } });
  });
}
