/** Fixtures that `trust_test.ts` shares with the tests of `deno task test:all`. */
import { temporaryDirectory } from "../../support/temporary.ts";
import { readStored } from "./bus_files.ts";

/** Subscribes to an empty bus with a cursor, which writes the cursor's file. */
export async function useCursor(cursor: string): Promise<void> {
  using bus = temporaryDirectory();
  await readStored(bus.path, { cursor });
}
