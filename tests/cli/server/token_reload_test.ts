/** A token of a running hub works only while its line is in the file, whatever else is wrong with that file. */
import assert from "node:assert/strict";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { addToken, revokeTokens } from "../../../lib/servers/auth/token_file.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { ollie, OLLIE_IN_SHELL, Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

function fetchStatuses(url: string, ...tokens: string[]): Promise<number[]> {
  return Promise.all(tokens.map(async (token) => {
    const response = await fetch(`${url}/access`, { headers: { authorization: `Bearer ${token}` } });
    await response.text();
    return response.status;
  }));
}

/** Makes a hub read its files again, and returns its log up to the result. */
async function reload(running: Running): Promise<string> {
  running.signal("SIGHUP");
  let log = "";
  while (!/reloaded|same tokens/.test(log)) log += `${await running.stderr.next() ?? assert.fail(log)}\n`;
  return log;
}

async function startHub(text: string) {
  const cleanup = new AsyncDisposableStack();
  const file = `${cleanup.use(temporaryDirectory()).path}/tokens`;
  Deno.writeTextFileSync(file, text);
  const { url, running } = cleanup.use(await HubProcess.start("--tokens", file));
  return Object.assign(cleanup, { file, url, running, address: url.replace("http://", "ws://:a@") });
}

Deno.test("a line with an error costs only its own token, and the log, doctor and token list name it", async () => {
  await using hub = await startHub("a ann sub=news\nb bob all\nc cat all\n");
  Deno.writeTextFileSync(hub.file, "a ann sub=news\nc cat\nd dan sub=news # phone\ne eve all\n");
  assert.match(
    await reload(hub.running),
    /line 2: .*\n.*line 3: .*\n.*only the tokens of its valid lines apply, 2 in all/,
  );
  assert.deepEqual(await fetchStatuses(hub.url, "a", "b", "c", "d", "e"), [200, 401, 401, 401, 200]);
  const doctor = await ollie(["doctor", hub.address]);
  assert.match(doctor.stdout, /^problem +tokens +line 2 of --tokens .*\nproblem +tokens +line 3 of --tokens /m);
  const list = await ollie(["token", "list", hub.file]);
  assert.match(list.stdout + list.stderr, /\tann\t.*\n.*\teve\t.*\n.*line 2: .*\n.*line 3: /);
  assert.deepEqual([doctor.code, list.code], [1, 1]);
});

Deno.test("no token works while the file is empty, missing or unreadable, and clients return with it", async () => {
  await using hub = await startHub("a ann all\n");
  await using spoke = new Spoke(hub.address);
  await spoke.ready;
  const damages: [() => void, RegExp][] = [
    [() => Deno.writeTextFileSync(hub.file, ""), /the file is empty/],
    [() => Deno.removeSync(hub.file), /no such file/],
    [() => Deno.mkdirSync(hub.file), /directory/],
  ];
  for (const [damage, reason] of damages) {
    damage();
    const log = await reload(hub.running);
    assert(reason.test(log) && log.includes("none of its tokens applies"), log);
    assert.deepEqual(await fetchStatuses(hub.url, "a"), [503]);
  }
  assert.match((await ollie(["doctor", hub.address])).stdout, /^problem +token +.*tokens or keys has an error/m);
  Deno.removeSync(hub.file);
  Deno.writeTextFileSync(hub.file, "a ann all\n");
  hub.running.signal("SIGHUP");
  await spoke.publish("news", "back");
});

Deno.test("a hub keeps the tokens that it has read from a pipe", async () => {
  await using running = new Running(["bash", "-c", `exec ${OLLIE_IN_SHELL} hub -l 0 --tokens <(echo a ann all)`]);
  await running.stderr.next();
  const url = await running.listening();
  await reload(running);
  assert.deepEqual(await fetchStatuses(url, "a"), [200]);
});

Deno.test("a new token works at once, and ends even if it is revoked before a reload has seen it", async () => {
  await using hub = await startHub("a ann all\n");
  assert.deepEqual(await fetchStatuses(hub.url, "wrong"), [401]);
  const token = await addToken(hub.file, "bob", ["all"]);
  assert.deepEqual(await fetchStatuses(hub.url, "wrong", token, "a"), [401, 200, 200]);
  const stream = await fetch(`${hub.url}/sub/news`, { headers: { authorization: `Bearer ${token}` } });
  assert.equal(stream.status, 200);
  await revokeTokens(hub.file, "bob");
  await reload(hub.running);
  assert.match(await stream.text(), /not valid any more/);
  assert.deepEqual(await fetchStatuses(hub.url, token), [401]);
});
