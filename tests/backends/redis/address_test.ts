/** Addresses of Redis buses. */
import assert from "node:assert/strict";
import { formatEndpoint, parseRedisAddress } from "../../../lib/backends/redis/address.ts";
import { BusError } from "../../../mod.ts";

Deno.test("an address names the servers, the login, the database and the key", () => {
  const read = (address: string) => {
    const { servers, primary, tls, database, key, login, redacted } = parseRedisAddress(address);
    const user = login && `${login.username}:${login.password}`;
    return [servers.map(formatEndpoint).join(" "), primary, tls, database, key, user, redacted].join(" | ");
  };
  const expected = {
    "redis://h/app": "h:6379 |  | false | 0 | app |  | redis://h:6379/app",
    "REDISS://u:p%40@[::1]:1/3/a:b": "[::1]:1 |  | true | 3 | a:b | u:p@ | rediss://[::1]:1/3/a:b",
    "redis://:a@b@h": "h:6379 |  | false | 0 |  | default:a@b | redis://h:6379",
    "redis://secret@h/2": "h:6379 |  | false | 2 |  | default:secret | redis://h:6379/2",
    "redis://a,b:1/app": "a:6379 b:1 |  | false | 0 | app |  | redis://a:6379,b:1/app",
    "redis+sentinel://a/main": "a:26379 | main | false | 0 |  |  | redis+sentinel://a:26379/main",
    "rediss+sentinel://u:p@a:1,b:2/m/3/k": "a:1 b:2 | m | true | 3 | k | u:p | rediss+sentinel://a:1,b:2/m/3/k",
    "redis+unix:///run/r.sock": "/run/r.sock |  | false | 0 |  |  | redis+unix:///run/r.sock",
    "redis+unix://u:p@/a%20b?db=2&key=k": "/a b |  | false | 2 | k | u:p | redis+unix:///a%20b?db=2&key=k",
  };
  assert.deepEqual(Object.fromEntries(Object.keys(expected).map((address) => [address, read(address)])), expected);
});

Deno.test("an error about an address shows its form, but not the login", () => {
  const forms = {
    "redis://HOST:PORT/KEY": [
      "redis://u:secret@h/a b",
      "redis://u:secret@h:99999/a",
      "redis://u:secret@",
      "redis:u:secret@h",
      "redis://h/0?password=secret",
    ],
    "redis+sentinel://HOST:PORT/NAME/KEY": ["redis+sentinel://u:secret@h", "redis-sentinel://secret@h/0#main"],
    "redis+unix:///PATH?key=KEY": [
      "redis+unix://:secret@a/b",
      "redis+socket:///a",
      "redis+unix:///a?pass=secret",
      "redis+unix:///a?db=x",
    ],
  };
  for (const [form, addresses] of Object.entries(forms)) {
    for (const address of addresses) {
      assert.throws(() => parseRedisAddress(address), (error) => {
        assert(error instanceof BusError);
        assert(!error.message.includes("secret") && error.message.endsWith(`; write ${form}`), error.message);
        return true;
      });
    }
  }
});
