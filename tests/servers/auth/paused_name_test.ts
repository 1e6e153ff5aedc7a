/** A name that gets no turn delays no other name, on the embedded stores. */
import { openBus } from "../../../mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { checkPausedName } from "./paused_name.ts";

for (const [store, prefix] of [["a directory", ""], ["a database", "sqlite:"]]) {
  Deno.test(`a name that sits out delays no other name on ${store}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openBus(`${prefix}${directory.path}/bus`);
    await checkPausedName(bus);
  });
}
