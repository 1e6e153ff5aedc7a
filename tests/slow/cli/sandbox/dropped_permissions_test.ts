/** Each subcommand drops the permissions that it no longer needs. */
import assert from "node:assert/strict";
import { UNSTABLE_FLAGS } from "../../../../tools/release/program.ts";
import { startHub } from "../../../servers/hub/running_hub.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("before it reads any input, a subcommand drops all permissions but those for files", async () => {
  using directory = temporaryDirectory();
  const probe = `
    import { main } from ${JSON.stringify(new URL("../../../../cli.ts", import.meta.url).href)};
    const kinds = ["read", "write", "net", "env", "run", "sys", "ffi"] as const;
    const held = () => kinds.filter((name) => Deno.permissions.querySync({ name }).state === "granted").join(" ");
    const before = held();
    const readSync = Deno.stdin.readSync;
    Deno.stdin.readSync = (buffer) => {
      console.error(before, "|", held());
      return readSync.call(Deno.stdin, buffer);
    };
    const readDir = Deno.readDir;
    Deno.readDir = (path) => {
      console.error(before, "|", held());
      return readDir(path);
    };
    Deno.exit(await main(Deno.args));`;
  const file = `${directory.path}/probe.ts`;
  Deno.writeTextFileSync(file, probe);
  for (const args of [["pub", `${directory.path}/bus`], ["sub", "-c1", `${directory.path}/bus`]]) {
    const { code, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "--quiet", "--no-check", "-A", file, ...args],
      stdin: "null",
    }).output();
    assert.equal(code, 0);
    for (const line of new TextDecoder().decode(stderr).trim().split("\n")) {
      assert.equal(line, "read write net env run sys ffi | read write");
    }
  }
});

Deno.test("clients and servers of 9P drop the permissions that they no longer need", async () => {
  using directory = temporaryDirectory();
  const probe = `
    import { main } from ${JSON.stringify(new URL("../../../../cli.ts", import.meta.url).href)};
    const kinds = ["read", "write", "net", "env", "run", "sys", "ffi"] as const;
    const told = (name, original) => (...given) => {
      console.error(name, kinds.filter((name) => Deno.permissions.querySync({ name }).state === "granted").join(" "));
      return original(...given);
    };
    for (const name of ["connect", "removeSignalListener"]) Deno[name] = told(name, Deno[name]);
    Deno.exit(await main(Deno.args));`;
  const file = `${directory.path}/probe.ts`;
  Deno.writeTextFileSync(file, probe);
  const socket = `unix:${directory.path}/s`;
  const run = [Deno.execPath(), "run", "--quiet", "--no-check", ...UNSTABLE_FLAGS, "-A", file];
  const server = new Running([...run, "serve9p", "--listen", socket, `${directory.path}/bus`]);
  await using _ = server;
  assert.equal(await server.listening(), socket);
  for (const args of [["pub", socket], ["sub", "-H", socket], ["9p", "-a", socket, "ls", "/"]]) {
    const [program, ...rest] = [...run, ...args];
    const { stderr } = await new Deno.Command(program, { args: rest, stdin: "null" }).output();
    assert.equal(new TextDecoder().decode(stderr), "connect read write net\n");
  }
  // The server still has to remove its socket.
  server.signal("SIGTERM");
  assert.equal(await server.stderr.next(), "removeSignalListener read write");

  for (const args of [["serve9p", "--listen", "tcp:127.0.0.1:0"], ["hub", "--listen", "127.0.0.1:0"]]) {
    await using server = new Running([...run, ...args, `${directory.path}/bus`]);
    await server.listening();
    server.signal("SIGTERM");
    assert.equal(await server.stderr.next(), "removeSignalListener ");
  }
});

Deno.test("a client of a hub keeps the permission for the network, and for files only with a cursor", async () => {
  using directory = temporaryDirectory();
  const probe = `
    import { main } from ${JSON.stringify(new URL("../../../../cli.ts", import.meta.url).href)};
    const kinds = ["read", "write", "net", "env", "run", "sys", "ffi"] as const;
    globalThis.WebSocket = class extends WebSocket {
      constructor(...given) {
        console.error("connect", kinds.filter((name) => Deno.permissions.querySync({ name }).state === "granted").join(" "));
        super(...given);
      }
    };
    Deno.exit(await main(Deno.args));`;
  const file = `${directory.path}/probe.ts`;
  Deno.writeTextFileSync(file, probe);
  await using hub = await startHub(`${directory.path}/bus`);
  const run = ["run", "--quiet", "--no-check", "-A", file];
  const cursor = `${directory.path}/cursor`;
  for (
    const [args, kept] of [
      [["pub", hub.url], "net"],
      [["sub", "-H", hub.url], "net"],
      [["sub", "--cursor", cursor, hub.url], "read write net"],
    ] as const
  ) {
    const { stderr } = await new Deno.Command(Deno.execPath(), { args: [...run, ...args], stdin: "null" }).output();
    assert.equal(new TextDecoder().decode(stderr), `connect ${kept}\n`);
  }
  const socket = `${directory.path}/s`;
  await using server = new Running([...OLLIE, "serve9p", "--listen", `unix:${socket}`, hub.url]);
  assert.equal(await server.listening(), `unix:${socket}`);
  assert(exists(socket));
  server.signal("SIGTERM");
  assert.equal((await server.status).code, 0);
  assert(!exists(socket), "the temporary files have been removed");
});
