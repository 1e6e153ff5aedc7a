/** Generates a client from `/openapi.json` with openapi-python-client, and runs `use_client.py` with it. */
import assert from "node:assert/strict";
import { startHub } from "../../servers/hub/running_hub.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const TOKEN = "a-token-that-allows-everything";

async function runPython(cwd: string, ...args: string[]): Promise<void> {
  const command = new Deno.Command("python3-openapi", { args, cwd, env: { PYTHONPATH: cwd } });
  const { success, stdout, stderr } = await command.output();
  assert(success, await new Blob([stdout, stderr]).text());
}

Deno.test("a generated client has each operation, and publishes, reads and works on events", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await Deno.writeTextFile(`${path}/tokens`, `${TOKEN} tester all\n`, { mode: 0o600 });
  await using hub = await startHub(`sqlite:${path}/bus.db`, { args: ["--no-sync", "--tokens", `${path}/tokens`] });
  const url = `http://127.0.0.1:${hub.port}`;
  // The hooks only format the code.
  await Deno.writeTextFile(`${path}/config.json`, JSON.stringify({ post_hooks: [], http_timeout: 120 }));
  // The generator warns of each operation, body or response that it leaves out.
  const options = [`--url=${url}/openapi.json`, "--config=config.json", "--meta=none", "--fail-on-warning"];
  await runPython(path, "-m", "openapi_python_client", "generate", ...options);
  await runPython(path, `${import.meta.dirname}/use_client.py`, url, TOKEN);
});
