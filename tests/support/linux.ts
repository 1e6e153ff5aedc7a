/** Skips the tests that cannot run outside Linux, or only there. */

/** The name of a test, and whether to skip it. */
export type TestOptions = Pick<Deno.TestDefinition, "name" | "ignore">;

/**
 * Returns the first argument of `Deno.test` for a test that runs only on Linux. Deno prints no reason for a skipped
 * test, so elsewhere the name ends with one.
 *
 * @param feature the part of Linux that the test needs, such as `/proc`
 */
export function needsLinux(feature: string, name: string): TestOptions {
  return Deno.build.os === "linux" ? { name } : { name: `${name} (needs Linux for ${feature})`, ignore: true };
}

/** Returns the first argument of `Deno.test` for a test that runs only on macOS, and with `deno task test --macos`. */
export function needsMacos(name: string): TestOptions {
  return Deno.build.os === "darwin" ? { name } : { name: `${name} (needs macOS)`, ignore: true };
}
