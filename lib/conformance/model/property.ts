/**
 * Tests that a backend agrees with the reference model on generated steps.
 *
 * By default, each test repeats the same few runs. `OLLIE_MODEL_RUNS` sets their number, picks a random seed, and
 * shrinks a run that fails. `OLLIE_MODEL_SEED` repeats the seed that a failure has printed.
 */
import assert from "node:assert/strict";
import { system } from "../../platform/runtime/system.ts";
import { ACCESSES, type Backend, registerTest, type StoringBackend } from "../backend.ts";
import { runSteps } from "./driver.ts";
import * as fc from "./fast_check.ts";
import { steps } from "./steps.ts";

/** The routes to a bus. The default runs of each take a second or two. Only Deno has the last route. */
const ROUTES = [
  { name: "directly", access: ACCESSES.direct, defaultRuns: 15 },
  { name: "through a hub", access: ACCESSES.hub, defaultRuns: 3 },
  { name: "through a 9P server", access: ACCESSES.ninep, defaultRuns: 5 },
];

/** Compares a backend with the model: directly, and through each server. */
export function testModel(backend: Backend | StoringBackend, { hasRetained = true, reusesIds = false } = {}): void {
  for (const [index, { name, access, defaultRuns }] of ROUTES.entries()) {
    if (access === undefined) continue;
    registerTest(`${backend.name}: the bus agrees with the model, ${name}`, async (stack) => {
      const createStore = "start" in backend ? await backend.start(stack) : undefined;
      const property = fc.asyncProperty(steps, async (steps) => {
        await using resources = new AsyncDisposableStack();
        const source = createStore?.() ?? await backend.open(resources);
        await runSteps({ source, access, hasRetained, reusesIds }, steps);
      });
      await fc.assert(property, chooseRuns(defaultRuns, index));
    });
  }
}

/** Returns the options of `fc.assert`: the default runs, or those that the environment asks for. */
export function chooseRuns(
  defaultRuns: number,
  defaultSeed: number,
): { numRuns: number; seed: number | undefined; endOnFailure: boolean } {
  const runs = readInteger("OLLIE_MODEL_RUNS");
  const seed = readInteger("OLLIE_MODEL_SEED") ?? (runs === undefined ? defaultSeed : undefined);
  return { numRuns: runs ?? defaultRuns, seed, endOnFailure: runs === undefined };
}

function readInteger(variable: string): number | undefined {
  const text = system.env.get(variable);
  if (text === undefined) return undefined;
  assert.match(
    text,
    /^-?\d+$/,
    `cannot read ${variable}: ${JSON.stringify(text)} is not an integer; set one, or unset it`,
  );
  return Number(text);
}
