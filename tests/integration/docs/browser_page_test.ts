/** The steps of "Logins behind a proxy" in docs/browser.md, with the nginx of docs/hub.md, in a browser. */
import assert from "node:assert/strict";
import { until } from "../../support/deadline.ts";
import { Running, shell } from "../../support/ollie.ts";
import { Background, parseExamples } from "../../support/page.ts";
import { freePort, isPortListening } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser } from "../browser/browser.ts";
import { configureNginx } from "../servers/hub/web_server.ts";

function findExample(page: string, text: string): string {
  return parseExamples(page).find(({ code }) => code.includes(text))?.code ?? assert.fail(`${page} lacks ${text}`);
}

Deno.test("a page behind a proxy with logins works as docs/browser.md says", async (t) => {
  using directory = temporaryDirectory();
  const home = directory.path;
  const [hubPort, proxyPort] = [await freePort(), await freePort()];
  const origin = `http://example.org:${proxyPort}`;
  const findStep = (text: string) => findExample("docs/browser.md", text).replaceAll("~/", "./");

  assert.equal((await shell(findStep("openssl rand"), { cwd: home })).code, 0);
  const command = findStep("--trust-proxy").replace("https://example.org", `${origin} --listen ${hubPort}`);
  await using _hub = new Background(command, home);

  Deno.env.set("JWT_SECRET_FILE", `${home}/jwt.secret`);
  Deno.writeTextFileSync(`${home}/token.ts`, findStep("SignJWT"));
  const { respondWithToken } = await import(`file://${home}/token.ts`);
  let user: { name: string; rooms: string[] } | undefined;
  await using site = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ method, url }) => {
    if (method === "POST" && url.endsWith("/api/token")) return respondWithToken(user);
    const page = `<script type="module">${findStep("/ollie/spoke.js")}</script>`;
    return new Response(page, { headers: { "content-type": "text/html" } });
  });

  const server = `server {
    listen 127.0.0.1:${proxyPort};
    location / { proxy_pass http://127.0.0.1:${site.addr.port}; }
    ${findExample("docs/hub.md", "proxy_pass").replace(":8080", `:${hubPort}`)}
  }`;
  await using _proxy = new Running(configureNginx(home, server));
  for (const port of [hubPort, proxyPort]) await until("the servers", () => isPortListening(port));
  await using browser = await startBrowser("--no-proxy-server", "--host-resolver-rules=MAP example.org 127.0.0.1");

  await t.step("a user who has logged in publishes and receives a message", async () => {
    user = { name: "ann", rooms: ["garden"] };
    const tab = await browser.newPage();
    await Promise.all([tab.waitForEvent("console", (message) => message.text() === "ann: hello"), tab.goto(origin)]);
  });

  async function readPageError(): Promise<string> {
    const tab = await browser.newPage();
    const [error] = await Promise.all([tab.waitForEvent("pageerror"), tab.goto(origin)]);
    return error.message;
  }

  await t.step("the hub refuses a user of another room", async () => {
    user = { name: "bob", rooms: ["kitchen"] };
    assert.match(await readPageError(), /bob may not publish/);
  });

  await t.step("the Spoke closes for a visitor who has not logged in", async () => {
    user = undefined;
    assert.match(await readPageError(), /token/);
  });
});
