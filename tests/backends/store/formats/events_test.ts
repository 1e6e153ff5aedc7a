/** A bus of each format keeps the marks of its prune, its retained events, its binary payload and its links. */
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { FIRST_FORMAT, FORMAT } from "../../../../lib/backends/store/format.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { EVENT_CHECKS } from "./events.ts";
import { STORES, unpackSample } from "./sample.ts";

for (let format = FIRST_FORMAT; format <= FORMAT; format++) {
  for (const store of STORES) {
    for (const [title, check] of Object.entries(EVENT_CHECKS)) {
      Deno.test(`a ${store} of format ${format} ${title}`, async () => {
        using directory = temporaryDirectory();
        const { address } = unpackSample(`${format}-events`, store, directory.path);
        await using bus = await openRawBus(address, { log() {} });
        await check(bus, `${directory.path}/${store}`);
      });
    }
  }
}
