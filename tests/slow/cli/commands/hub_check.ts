/** Runs `ollie hub --check`. */
import { ollie } from "../../../support/ollie.ts";

export async function check(listen: string, env?: Record<string, string>, ...args: readonly string[]) {
  const { code, stdout, stderr } = await ollie(["hub", "--check", "--listen", listen, ...args], { env });
  return [code, stdout + stderr];
}
