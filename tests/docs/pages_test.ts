/** The shell examples of the README and of the guides run, and print what the pages say. */
import { has } from "../../tools/bench/server.ts";
import { ignore as noRedis, TestRedis } from "../redis/redis_server.ts";
import { startMosquitto } from "./mosquitto.ts";
import { examplesOf, runPage, runsHere } from "./page.ts";

/** Pages with tests of their own: they need events, servers or handlers that they do not make. */
const TESTED_ELSEWHERE = ["9p", "files", "history", "hub", "install", "iroh", "mqtt", "ntfy", "redis", "scale", "work"]
  .map((name) => `docs/${name}.md`);

/** Programs of others that examples use. Some machines lack them. */
const PROGRAMS = ["curl", "inotifywait", "jq", "mosquitto_sub", "nats-server", "redis-cli"];

const pages = Array.from(Deno.readDirSync(new URL("../../docs", import.meta.url)), ({ name }) => `docs/${name}`)
  .filter((path) => path.endsWith(".md") && !TESTED_ELSEWHERE.includes(path)).sort();

for (const page of ["README.md", ...pages]) {
  const code = examplesOf(page).filter(runsHere).map(({ code }) => code).join("");
  if (code === "") continue;
  const missing = PROGRAMS.filter((program) => code.includes(`${program} `) && !has(program));
  if (missing.length > 0) console.error(`${page} is not tested: there is no ${missing.join(", ")} on this machine`);
  const ignore = missing.length > 0 || (page === "docs/guides/migrating.md" && noRedis);
  Deno.test(`the shell examples of ${page} run, and print what it says`, { ignore }, async () => {
    if (page !== "docs/guides/migrating.md") return await runPage(page);
    // This page is for readers who have such servers.
    await using redis = await TestRedis.start();
    await using mosquitto = await startMosquitto();
    await runPage(page, { 6379: redis.port, 1883: mosquitto.port });
  });
}
