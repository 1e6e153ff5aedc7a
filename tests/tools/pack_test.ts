/** The packed program of the writer thread. If it is old, the other tests run old code. */
import assert from "node:assert/strict";
import packed from "../../lib/backends/store/writer_thread.json" with { type: "json" };
import { buildWriterThread } from "../../tools/release/pack.ts";

Deno.test("the program of the writer thread is the output of `deno task pack`", async () => {
  assert(packed.source === (await buildWriterThread()).source, "writer_thread.json is old: run `deno task pack`");
});
