/// <reference lib="dom" />
/** Actions on the dashboard and its content, for the tests. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { until } from "../../support/deadline.ts";

/** Publishes an event as `curl` would. */
export async function publish(url: string, topic: string, payload: string | Uint8Array<ArrayBuffer>): Promise<void> {
  const response = await fetch(`${url}/pub/${encodeURIComponent(topic)}`, {
    method: "POST",
    body: new Blob([payload]),
  });
  assert.equal(response.status, 200, await response.text());
}

/** Returns the topics and payloads in a list of events. */
async function tail(page: Page, list: string): Promise<string[]> {
  return await page.locator(`${list} > li > .event`).evaluateAll((rows) =>
    rows.map((row) => [".topic", ".payload"].map((part) => row.querySelector(part)?.textContent).join(" "))
  );
}

/** Rows that are out of sight are drawn once the user scrolls. This pauses the tail. */
async function scroll(page: Page, list: string): Promise<void> {
  await page.locator(list).evaluate(({ parentElement }) => parentElement!.scrollTop = parentElement!.scrollHeight);
}

/** Waits until the tail, or another list of events, has exactly these events. */
export async function tailIs(page: Page, rows: string[], list = "#tail"): Promise<void> {
  let last: string[] = [];
  try {
    await until("the tail", async () => {
      // The list shows new events twice a second at most. When it is paused, it shows no further ones, also not those
      // that have arrived before.
      if (rows.length > 10 && last[0] === rows[0]) await scroll(page, list);
      last = await tail(page, list);
      return JSON.stringify(last) === JSON.stringify(rows);
    });
  } catch {
    assert.deepEqual(last, rows);
  }
}

/** Waits until an element has this text. */
export async function says(page: Page, selector: string, text: string | RegExp): Promise<void> {
  let last: string | null = "";
  try {
    await until(selector, async () => {
      last = await page.locator(selector).textContent();
      return typeof text === "string" ? last === text : text.test(last ?? "");
    });
  } catch {
    assert.fail(`${selector} says ${JSON.stringify(last)} and not ${text}`);
  }
}

/** Waits until some rows have these texts in some of their cells. */
export async function rowsAre(page: Page, selector: string, cells: string, rows: string[]): Promise<void> {
  let last: string[] = [];
  try {
    await until(selector, async () => {
      last = await page.locator(selector).evaluateAll(
        (rows, cells) =>
          rows.map((row) =>
            Array.from(row.querySelectorAll(cells), (cell) => cell.textContent).filter(Boolean).join(" ")
          ),
        cells,
      );
      return JSON.stringify(last) === JSON.stringify(rows);
    });
  } catch {
    assert.deepEqual(last, rows);
  }
}
