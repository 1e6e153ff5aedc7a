/** Addresses of Redis buses. */
import assert from "node:assert/strict";
import { BusError } from "../../../mod.ts";
import { parseRedisAddress } from "../../../lib/backends/redis/address.ts";

Deno.test("an address names the server, the login, the database and the key", () => {
  const read = (address: string) => {
    const { hostname, port, tls, database, key, login, shown } = parseRedisAddress(address);
    return [hostname, port, tls, database, key, login && `${login.user}:${login.password}`, shown];
  };
  assert.deepEqual(read("redis://h/app"), ["h", 6379, false, 0, "app", undefined, "redis://h:6379/app"]);
  assert.deepEqual(read("REDISS://u:p%40@[::1]:1/3/a:b"), ["::1", 1, true, 3, "a:b", "u:p@", "rediss://[::1]:1/3/a:b"]);
  assert.deepEqual(read("redis://:a@b@h"), ["h", 6379, false, 0, undefined, "default:a@b", "redis://h:6379"]);
  assert.deepEqual(read("redis://secret@h/2"), ["h", 6379, false, 2, undefined, "default:secret", "redis://h:6379/2"]);
});

Deno.test("an error about an address does not show the login", () => {
  for (
    const address of ["redis://u:secret@h/a b", "redis://u:secret@h:99999/a", "redis://u:secret@", "redis:u:secret@h"]
  ) {
    assert.throws(() => parseRedisAddress(address), (error) => {
      assert(error instanceof BusError);
      assert(!error.message.includes("secret") && error.message.includes("redis://HOST:PORT/KEY"), error.message);
      return true;
    });
  }
});
