/** The files of examples/nightly-import, run as its README says. */
import assert from "node:assert/strict";
import { installOllie, shell } from "../../support/ollie.ts";
import { parseExamples } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const EXAMPLE = new URL("../../../examples/nightly-import/", import.meta.url);
const [{ code: IMPORT }] = parseExamples("examples/nightly-import/README.md");
const README = Deno.readTextFileSync(new URL("README.md", EXAMPLE)).replaceAll("\n", " ");
const [DROP] = /ollie jobs drop [^`]+/.exec(README) ?? assert.fail("the README drops no job");

/** Copies the example into a directory. Returns a function that runs a script there. */
function copyExample(path: string) {
  for (const name of ["import.sh", "load.sh", "rows.py", "sales.csv"]) {
    Deno.copyFileSync(new URL(name, EXAMPLE), `${path}/${name}`);
  }
  installOllie(`${path}/bin`);
  return (script: string) => shell(script, { cwd: path, env: { PATH: `${path}/bin:${Deno.env.get("PATH")}` } });
}

Deno.test("the nightly import reports its bad row until that is corrected, and queues no row twice", async () => {
  using directory = temporaryDirectory();
  const run = copyExample(directory.path);
  for (const _night of [1, 2]) {
    const { code, stdout, stderr } = await run(IMPORT);
    assert.deepEqual([code, stdout], [1, 'rows in the database: 3\nnot loaded: "3","Cy Park","twelve"\n'], stderr);
  }
  const file = `${directory.path}/sales.csv`;
  Deno.writeTextFileSync(file, Deno.readTextFileSync(file).replace("twelve", "12"));
  const { code, stdout, stderr } = await run(`${DROP}\n${IMPORT}`);
  assert.deepEqual([code, stdout], [0, "dropped: 1\nrows in the database: 4\n"], stderr);
  assert.equal((await run("ollie events --json sqlite:data/bus.db | jq -s length")).stdout, "5\n");
  assert.equal((await run("sqlite3 data/sales.db 'SELECT * FROM sales WHERE id = 2'")).stdout, "2|Bob O'Neil|400\n");
});

Deno.test("the nightly import loads 1200 rows with a few commands", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const run = copyExample(path);
  const rows = Array.from({ length: 1200 }, (_, id) => `${id},Ann,1\r\n`);
  Deno.writeTextFileSync(`${path}/sales.csv`, `id,customer,cents\r\n${rows.join("")}`);
  Deno.writeTextFileSync(`${path}/load.sh`, "echo >> commands\n", { append: true });
  const { code, stdout, stderr } = await run(IMPORT);
  assert.deepEqual([code, stdout], [0, "rows in the database: 1200\n"], stderr);
  assert.doesNotMatch(stderr, /dead/);
  // A slow machine may start a batch before it is full.
  assert(Deno.readTextFileSync(`${path}/commands`).length < 100);
});

Deno.test("the nightly import reads a file as a spreadsheet saves it", async () => {
  using directory = temporaryDirectory();
  const run = copyExample(directory.path);
  const rows = '\uFEFFid,customer,cents\r\n1,"Müller, Jörg",5\r\n2,"Bob ""Q"" Roy",6\r\n\r\n';
  Deno.writeTextFileSync(`${directory.path}/sales.csv`, rows);
  const { code, stdout, stderr } = await run(`${IMPORT}\nsqlite3 data/sales.db 'SELECT customer FROM sales'`);
  assert.deepEqual([code, stdout], [0, 'rows in the database: 2\nMüller, Jörg\nBob "Q" Roy\n'], stderr);
});

Deno.test("the nightly import fails when its file is missing", async () => {
  using directory = temporaryDirectory();
  const { code, stdout } = await copyExample(directory.path)(`rm sales.csv\n${IMPORT}`);
  assert.deepEqual([code, stdout], [1, ""]);
});
