/** Runs the rules of the dashboard. Each compares the page with the command line while something changes. */
import { type Engine, startEngine } from "../engines.ts";
import type { StoreKind } from "../stores.ts";
import { ACTION_RULES } from "./actions.ts";
import { COUNT_RULES } from "./counts.ts";
import { GESTURE_RULES } from "./gestures.ts";
import { Scene } from "./scene.ts";
import { STATE_RULES } from "./states.ts";
import { VIEW_RULES } from "./views.ts";

/** Defines the test of all rules in one browser, on one kind of bus. */
export function testRules(engine: Engine, kind: StoreKind): void {
  Deno.test(`the dashboard in ${engine.name}, on ${kind}`, async (t) => {
    await using resources = new AsyncDisposableStack();
    const tab = await startEngine(resources, engine);
    for (
      const [name, rule] of Object.entries({
        ...ACTION_RULES,
        ...GESTURE_RULES,
        ...COUNT_RULES,
        ...STATE_RULES,
        ...VIEW_RULES,
      })
    ) {
      await t.step(name, () => Scene.run(tab, kind, rule));
    }
  });
}
