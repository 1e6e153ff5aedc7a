/** The list of groups in `ollie jobs`. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/open_raw.ts";
import { succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("ollie jobs lists the filters of a group in its last column", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(directory.path);
  await bus.work("resize", ["image.>", "video.>"]).ready;
  assert.match(await succeed("jobs", directory.path), /^resize\t.*\t"image\.>" "video\.>"\n$/);
});
