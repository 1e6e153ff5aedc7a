/** File systems and text files from other systems than Linux. `deno task emulate` tests Windows itself. */
import assert from "node:assert/strict";
import { SignJWT } from "jose";
import { end, ollie, startListening, succeed } from "../support/ollie.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** Returns a command under which the syncs of some paths, or else of all, fail with ENOTSUP. */
function refuseSyncs(...paths: string[]): string[] {
  const filters = paths.flatMap((path) => ["-P", path]);
  return ["strace", "-f", "-o", "/dev/null", "-e", "trace=fsync", "-e", "inject=fsync:error=EOPNOTSUPP", ...filters];
}

Deno.test("a publish needs a file system that syncs files, but not one that syncs directories", async () => {
  using bus = temporaryDirectory();
  const under = refuseSyncs(bus.path, `${bus.path}/events`);
  assert.equal((await ollie(["pub", "-d", "red", bus.path, "color"], { under })).stderr, "");
  const { stderr } = await ollie(["pub", "-d", "blue", bus.path, "color"], { under: refuseSyncs() });
  assert.match(stderr, /operation not supported/);
  assert.equal(await succeed("events", "-f", "text", bus.path), "color red\n");
});

Deno.test("a hub reads files with a byte order mark and CRLF", async () => {
  using directory = temporaryDirectory();
  const [tokens, secretFile] = [`${directory.path}/tokens`, `${directory.path}/secret`];
  const [token, secret] = [crypto.randomUUID(), crypto.randomUUID()];
  Deno.writeTextFileSync(tokens, `\ufeff# Clients\r\n\r\n${token} lamp pub=color\r\n`, { mode: 0o600 });
  Deno.writeTextFileSync(secretFile, `\ufeff${secret}\r\n`, { mode: 0o600 });
  const jwt = await new SignJWT({ sub: "switch", aud: "home", ollie: "pub=color" }).setProtectedHeader({ alg: "HS256" })
    .setExpirationTime("1h").sign(new TextEncoder().encode(secret));
  const options = ["--tokens", tokens, "--jwt-secret-file", secretFile, "--jwt-audience", "home"];
  const hub = await startListening("hub", ["--listen=0", ...options, "mem:"]);
  await using running = hub.running;
  for (const login of [token, jwt]) {
    await succeed("pub", "-d", "red", hub.address.replace("http://", `ws://:${login}@`), "color");
  }
  await end(running);
});
