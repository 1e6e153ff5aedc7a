/** Runs the two files of docs/guides/backend.md, which register the conformance suite for the guide's backend. */
import { temporaryDirectory } from "../../support/temporary.ts";

const guide = Deno.readTextFileSync(new URL("../../../docs/guides/backend.md", import.meta.url));
const [backend, test] = Array.from(guide.matchAll(/^```ts.*\n([^]*?)^```/gm), ([, code]) => code);

using directory = temporaryDirectory();
Deno.writeTextFileSync(`${directory.path}/array_bus.ts`, backend);
Deno.writeTextFileSync(`${directory.path}/array_bus_test.ts`, test);
await import(`file://${directory.path}/array_bus_test.ts`);
