/**
 * Tests an executable on its own system:
 *
 * ```sh
 * deno run --allow-all tools/release/smoke.ts dist/ollie
 * ```
 *
 * The executable prints its version, and sends an event through a hub, a directory and 9P. So the test also covers the
 * embedded modules and files.
 *
 * @module
 */
import assert from "node:assert/strict";
import project from "../../deno.json" with { type: "json" };

const [executable] = Deno.args;

/** Runs the executable until it exits, and returns its output. */
async function runOllie(...args: string[]): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(executable, { args, stdin: "null" }).output();
  assert(success, new TextDecoder().decode(stderr));
  return new TextDecoder().decode(stdout);
}

/** Starts a server. */
function serve(...args: string[]): Deno.ChildProcess {
  return new Deno.Command(executable, { args, stdin: "null", stdout: "null", stderr: "piped" }).spawn();
}

/** Waits until a server listens, and returns its address. */
async function waitForAddress(server: Deno.ChildProcess): Promise<string> {
  let log = "";
  for await (const chunk of server.stderr.pipeThrough(new TextDecoderStream())) {
    log += chunk;
    const [, address] = /listening on (\S+)\s/.exec(log) ?? [];
    if (address !== undefined) return address;
  }
  assert.fail(`the server did not listen: ${log}`);
}

async function testHub(): Promise<void> {
  await using hub = serve("hub", "--listen", "127.0.0.1:0");
  const address = await waitForAddress(hub);
  const page = await fetch(address);
  assert.equal(page.status, 200);
  assert.match(await page.text(), /<title>/);
  const events = await fetch(new URL("/sub/color", address));
  await runOllie("pub", "--data", "red", address.replace("http", "ws"), "color");
  for await (const event of events.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    if (event.includes("red")) return;
  }
  assert.fail("the event did not come");
}

async function testDirectory(): Promise<void> {
  const bus = await Deno.makeTempDir({ prefix: "ollie-smoke-" });
  try {
    await runOllie("pub", "--data", "red", bus, "color");
    assert.equal(await runOllie("sub", "--format", "text", bus), "color red\n");
    await using server = serve("serve9p", "--listen", `unix:${bus}/9p`, bus);
    assert.equal(await runOllie("sub", "--historic", "--format", "text", await waitForAddress(server)), "color red\n");
  } finally {
    await Deno.remove(bus, { recursive: true });
  }
}

assert.equal(await runOllie("--version"), `ollie ${project.version}\n`);
await testHub();
// The name of an event contains a time with colons, which Windows does not allow in file names.
if (Deno.build.os !== "windows") await testDirectory();
