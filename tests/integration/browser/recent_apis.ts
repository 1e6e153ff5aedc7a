/** The APIs that one of the oldest supported browsers lacks, according to MDN. */
import data from "@mdn/browser-compat-data" with { type: "json" };
import type { Identifier } from "@mdn/browser-compat-data/types";
import type { Page } from "playwright-core";
import { OLDEST_BROWSERS } from "../../../tools/release/browsers.ts";

function isRecent({ __compat }: Identifier): boolean {
  const support = new Map(Object.entries(__compat?.support ?? {}));
  return __compat !== undefined &&
    Object.entries(OLDEST_BROWSERS).some(([browser, oldest]) =>
      ![support.get(browser) ?? []].flat().some(({ version_added, flags, prefix, alternative_name }) =>
        !flags && !prefix && !alternative_name && parseFloat(`${version_added}`.replace("≤", "")) <= Number(oldest)
      )
    );
}

function* listRecentApis(): Generator<string> {
  for (const [owner, api] of Object.entries<Identifier>({ ...data.api, ...data.javascript.builtins })) {
    if (isRecent(api)) yield owner;
    for (const member of Object.keys(api)) {
      const name = member.replace(/_static$/, "");
      // `Response.json` is both static and a method. The method decides.
      if (isRecent(api[name] ?? api[member])) yield `${owner}.${name}`;
    }
  }
}

/** Globals and their members, static or not: `Temporal`, `URL.canParse`, `Set.union`. */
export const RECENT_APIS: ReadonlySet<string> = new Set(listRecentApis());

/** Removes those APIs from each document that a tab loads from now on. */
export async function removeRecentApis(page: Page): Promise<void> {
  await page.addInitScript((apis) => {
    // The well-known symbols cannot be deleted, so this replaces `Symbol` with a copy.
    const members = Object.getOwnPropertyNames(Symbol).map((name) => {
      return [name, { value: Reflect.get(Symbol, name), configurable: true }];
    });
    Reflect.set(globalThis, "Symbol", Object.defineProperties(Symbol.bind(undefined), Object.fromEntries(members)));
    // Members go first, while their owners still have names.
    for (const [name, member] of apis.map((api) => api.split(".")).reverse()) {
      const owner = member === undefined || name === "Window" ? globalThis : Reflect.get(globalThis, name);
      for (const holder of [owner, owner?.prototype]) Reflect.deleteProperty(Object(holder), member ?? name);
    }
  }, [...RECENT_APIS]);
}
