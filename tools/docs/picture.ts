/// <reference lib="dom" />
/**
 * Makes the picture of what Ollie is, one event in a shell, in a file and in a browser:
 * `deno run -A tools/docs/picture.ts [FILE]`. It runs the commands in the picture, in a temporary directory, and shows
 * their real output. What is kept as `picture.png` has been through `pngquant`.
 */
import { fileURLToPath } from "node:url";
import { connected, startBrowser } from "../../tests/integration/browser/browser.ts";
import { until } from "../../tests/support/deadline.ts";
import { ollie, OLLIE_IN_SHELL, Running, startListening } from "../../tests/support/ollie.ts";
import { temporaryDirectory } from "../../tests/support/temporary.ts";

const [file = fileURLToPath(new URL("../../docs/picture.png", import.meta.url))] = Deno.args;

/** The published events, in order. The picture shows how the last one arrives. */
const PUBLISHED = [["deploy.shop", "2.13.0 is live"], ["backup.db", "done in 41 s"], ["deploy.shop", "2.14.0 is live"]];
const FILTER = "deploy.>";

/** The background of the last event, as in picture.html. */
const HIGHLIGHT_COLOR = "#d9ebec";

using directory = temporaryDirectory();
const bus = `${directory.path}/bus`;
const { running: server } = await startListening("serve9p", ["--listen", `unix:${directory.path}/9p`, bus]);
await using _server = server;
const { running: hub, address } = await startListening("hub", ["--listen", "127.0.0.1:8080", bus]);
await using _hub = hub;
await using browser = await startBrowser();
const dashboard = await browser.newPage({ viewport: { width: 1224, height: 700 }, deviceScaleFactor: 2 });
await dashboard.goto(address);
await connected(dashboard);
await dashboard.locator("#search").fill(FILTER);
await dashboard.locator("#search").blur();

/** Types a command into a shell in the directory. A signal goes to all that the shell has started, too. */
const runInShell = (command: string) =>
  new Running([
    "timeout",
    "60",
    "bash",
    "-c",
    `cd '${directory.path}'; ollie() { ${OLLIE_IN_SHELL} "$@"; }; ${command}`,
  ]);

const shellCommand = "ollie sub -m -f text ./bus";
await using shell = runInShell(shellCommand);
const ninepCommand = `echo '${FILTER}' | ollie 9p -a unix:9p rdwrs event`;
await using ninep = runInShell(ninepCommand);
await until("the reader over 9P", async () => {
  const { stdout } = await ollie(["9p", "-a", `unix:${directory.path}/9p`, "read", "stats"]);
  return /^subscriptions 1$/m.test(stdout);
});

const published: string[] = [];
for (const [topic, payload] of PUBLISHED) {
  const command = `echo ${payload} | ollie pub ./bus ${topic}`;
  published.push(formatPrompt(command));
  await using publisher = runInShell(command);
  await publisher.status;
}
const listCommand = "ls bus/events";
await using list = runInShell(listCommand);
published.push(formatPrompt(listCommand), ...highlightLastLine(await list.stdout.rest()));

const inShell = highlightLastLine(await shell.stdout.take(PUBLISHED.length));
const overNinep = highlightLastLine(await ninep.stdout.take(2));
await dashboard.locator("#tail li").nth(1).waitFor();
await dashboard.locator("#tail li").first().evaluate((row, color) => row.style.background = color, HIGHLIGHT_COLOR);
const events = await dashboard.locator(".events").boundingBox();
const row = await dashboard.locator("#tail li").first().boundingBox();
if (events === null || row === null) throw new Error("the dashboard shows no events");
/** The part of the page that has the received events, and a little more. */
const clip = { ...events, height: 98 };
const inBrowser = await dashboard.screenshot({ clip });

const picture = await browser.newPage({ viewport: { width: 1000, height: 600 }, deviceScaleFactor: 2 });
await picture.goto(new URL("picture.html", import.meta.url).href);
const texts = {
  publish: published,
  shell: [formatPrompt(shellCommand), ...inShell],
  ninep: [formatPrompt(ninepCommand), ...overNinep],
  address: [escapeHtml(`${address}/`)],
};
for (const [id, lines] of Object.entries(texts)) {
  await picture.locator(`#${id}`).evaluate((element, html) => element.innerHTML = html, lines.join("\n"));
}
await picture.locator("img#browser").evaluate((image: HTMLImageElement, source) => {
  image.src = source;
  return image.decode();
}, `data:image/png;base64,${inBrowser.toString("base64")}`);
await picture.evaluate(drawArrows, (row.y + row.height / 2 - clip.y) / clip.height);
await picture.locator("body").screenshot({ path: file });
for (const subscriber of [shell, ninep]) {
  subscriber.signal("SIGTERM");
  await subscriber.status;
}

/**
 * In the page: draws lines from the event as it is published to where it is received.
 *
 * @param inBrowser vertical position of the event in the image of the browser, from 0 (top) to 1 (bottom)
 */
function drawArrows(inBrowser: number): void {
  const requireElement = (selector: string) => {
    const element = document.querySelector(selector);
    if (element === null) throw new Error(`picture.html has no ${selector}`);
    return element;
  };
  const getBounds = (selector: string) => requireElement(selector).getBoundingClientRect();
  const centerY = ({ y, height }: DOMRect) => y + height / 2;
  const from = { x: getBounds(".left .window").right, y: centerY(getBounds("#publish mark")) };
  const x = getBounds(".right .window").left;
  const browser = getBounds("#browser");
  const ends = [
    centerY(getBounds("#shell mark")),
    centerY(getBounds("#ninep mark")),
    browser.top + inBrowser * browser.height,
  ];
  const half = (from.x + x) / 2;
  const arrows = ends.map((y) =>
    `<path d="M${from.x} ${from.y}C${half} ${from.y} ${half} ${y} ${x - 5} ${y}m-4-4l4 4-4 4"/>`
  );
  requireElement("svg").innerHTML = `${arrows.join("")}<circle cx="${from.x}" cy="${from.y}" r="3.5"/>`;
}

/** Returns a typed command as HTML. */
function formatPrompt(command: string): string {
  return `<span class="typed">$ <b>${escapeHtml(command)}</b></span>`;
}

/** Lines as HTML, the last of them marked. */
function highlightLastLine(lines: readonly (string | undefined)[]): string[] {
  return lines.map((line = "", i) => i === lines.length - 1 ? `<mark>${escapeHtml(line)}</mark>` : escapeHtml(line));
}

function escapeHtml(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
}
