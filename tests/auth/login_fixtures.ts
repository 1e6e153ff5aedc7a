/** Fixtures that `login_test.ts` shares with the tests of `deno task test:all`. */
import { HubProcess } from "../hub/hub_process.ts";

export async function hubWithTokens(directory: string, ...args: string[]): Promise<HubProcess> {
  Deno.writeTextFileSync(`${directory}/tokens`, "s3cret ana\nl1mited bob sub=color\n");
  return await HubProcess.start("--tokens", `${directory}/tokens`, ...args, `${directory}/bus`);
}
