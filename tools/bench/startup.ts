/** Measures how much longer `ollie pub` takes than an empty program, as a whole process. */
import { compileBundle, compileOllie } from "../release/executable.ts";
import { CLI, inTurn, type Row, RUN, temporaryDirectory } from "./measure.ts";

const TIMES = 60;

/** Publishes one event from standard input, compared with an empty program that is run in the same way. */
export async function startup(): Promise<Row[]> {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  const measure = async (mode: string, empty: readonly string[], ollie: readonly string[]): Promise<Row> => {
    const [nothing, pub] = await inTurn(TIMES, [empty, [...ollie, "pub", bus]]);
    return {
      what: `\`ollie pub\` of one event, whole process, ${mode}`,
      target: "at most 1.25 × an empty program",
      measured: `${(pub / nothing).toFixed(2)} × (${pub.toFixed(1)} ms to ${nothing.toFixed(1)} ms)`,
    };
  };
  const rows = [
    await measure("with `deno run`", [...RUN, new URL("empty.ts", import.meta.url).pathname], [...RUN, CLI]),
  ];
  const [empty, ollie] = [`${directory.path}/empty`, `${directory.path}/ollie`];
  const bundle = `${directory.path}/bundle`;
  Deno.mkdirSync(bundle);
  Deno.writeTextFileSync(`${bundle}/cli.js`, "");
  if (await compileBundle(bundle, empty) && await compileOllie(ollie)) {
    rows.push(await measure("compiled", [empty], [ollie]));
  } else {
    console.error("skipped the start-up of the executable: Deno cannot compile it here");
  }
  return rows;
}
