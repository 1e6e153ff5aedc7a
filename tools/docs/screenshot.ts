/**
 * Takes the picture of the dashboard that the documentation shows: `deno run -A tools/docs/screenshot.ts [FILE]`. It
 * takes two minutes, so that the chart is full of recent events. What is kept as `dashboard.png` has been through
 * `pngquant`, which takes three quarters off it.
 */
import { fileURLToPath } from "node:url";
import { openBus } from "../../mod.ts";
import { connected, startBrowser, startHub } from "../../tests/integration/browser/browser.ts";
import { temporaryDirectory } from "../../tests/support/temporary.ts";
import { startInvoices } from "../demo/invoices.ts";
import { runServices } from "../demo/services.ts";

const [
  file = fileURLToPath(new URL("../../docs/dashboard.png", import.meta.url)),
  colorScheme = "light",
  size = "1280x800",
  seconds = "125",
] = Deno.args;
const [width, height] = size.split("x").map(Number);

const directory = temporaryDirectory();
const { hub, url } = await startHub("--listen", "127.0.0.1:8080", directory.path);
const browser = await startBrowser();
const page = await browser.newPage({
  viewport: { width, height },
  deviceScaleFactor: 1,
  colorScheme: colorScheme === "dark" ? "dark" : "light",
});
await page.goto(url);
await connected(page);

const bus = await openBus(directory.path);
await startInvoices(bus, 300);
const publishing = runServices(bus);
await Promise.race([publishing, new Promise((resolve) => setTimeout(resolve, Number(seconds) * 1000))]);
await page.locator("#chart").hover({ position: { x: 640, y: 50 } });
await page.screenshot({ path: file });
await browser.close();
await hub[Symbol.asyncDispose]();
directory[Symbol.dispose]();
// The services never stop publishing.
Deno.exit();
