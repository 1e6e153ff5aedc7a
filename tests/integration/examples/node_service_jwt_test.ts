/** examples/node-service, with its check of JSON Web Tokens, admits only valid tokens. */
import assert from "node:assert/strict";
import { SignJWT, UnsecuredJWT } from "jose";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { within } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { copyExample, installExample, JOSE } from "../packages/npm_project.ts";
import { node } from "../runtimes.ts";

const SECRET = "s".repeat(64);
const CLAIMS = { sub: "ann", sid: "1", aud: "shop", exp: Date.now() / 1000 + 3600 };

/** Lets the service run each line of its standard input. */
const EVALUATE_INPUT = `for await (const line of (await import("node:readline")).createInterface(process.stdin)) {
  await eval(line);
  console.log("done");
}`;

function signToken(claims: object = {}, secret = SECRET): Promise<string> {
  return new SignJWT({ ...CLAIMS, ...claims }).setProtectedHeader({ alg: "HS256" })
    .sign(new TextEncoder().encode(secret));
}

function createHeaders(token?: string): Record<string, string> {
  return token === undefined ? {} : { authorization: `Bearer ${token}` };
}

const REFUSED_TOKENS = {
  "has expired": await signToken({ exp: Date.now() / 1000 - 60 }),
  "never expires": await signToken({ exp: undefined }),
  "is forged": await signToken({}, "f".repeat(64)),
  "has the algorithm none": new UnsecuredJWT(CLAIMS).encode(),
  "is for another audience": await signToken({ aud: "bank" }),
  "is not a JWT": "guess",
  "is missing": undefined,
  "names no session": await signToken({ sid: undefined }),
  "names no user": await signToken({ sub: undefined }),
};

Deno.test("the hub of the example service for Node checks JWTs", async (t) => {
  using directory = temporaryDirectory();
  const home = await installExample("node-service", directory.path, { packages: [JOSE] });
  const port = await freePort();
  copyExample("node-service", home, { 3000: port });
  const source = Deno.readTextFileSync(`${home}/server.ts`).replace("anonymous: true", "tokens");
  Deno.writeTextFileSync(
    `${home}/server.ts`,
    `import { logOut, setRooms, tokens } from "./tokens.ts";\n${source}${EVALUATE_INPUT}`,
  );
  const startService = (secret: string) => new Running(["env", "-C", home, `JWT_SECRET=${secret}`, node, "server.ts"]);
  await using service = startService(SECRET);
  assert.equal(await service.stdout.next() ?? await service.stderr.rest(), `open http://127.0.0.1:${port}/`);

  const hub = `127.0.0.1:${port}/bus/`;
  const openSocket = (token?: string) => RawWebSocket.connect(port, { path: "/bus/", headers: createHeaders(token) });
  const openStream = (topic: string, token?: string) =>
    fetch(`http://${hub}sub/${topic}`, { headers: { ...createHeaders(token), accept: "text/event-stream" } });

  /** Returns the statuses of a publish and of a stream of Server-Sent Events. */
  async function fetchStatuses(topic: string, token?: string): Promise<number[]> {
    const responses = [
      await fetch(`http://${hub}pub/${topic}`, { method: "POST", headers: createHeaders(token), body: "lamp" }),
      await openStream(topic, token),
    ];
    for (const { body } of responses) await body?.cancel();
    return responses.map(({ status }) => status);
  }

  await t.step("a valid token has the permissions of its user, and no others", async () => {
    const token = await signToken();
    assert.deepEqual(await fetchStatuses("cart:ann", token), [200, 200]);
    assert.deepEqual(await fetchStatuses("cart:bob", token), [403, 403]);
    for (const sub of ["*", "bob.>"]) {
      assert.deepEqual(await fetchStatuses("cart:bob.lee", await signToken({ sub })), [403, 403]);
    }
    await using spoke = new Spoke(`ws://${hub}`, { token });
    assert.equal((await spoke.subscribe("cart:ann", { from: "start" }).next()).value?.detail, "lamp");
    await assert.rejects(spoke.subscribe("cart:*").next(), { code: "forbidden" });
  });

  for (const [fault, token] of Object.entries(REFUSED_TOKENS)) {
    await t.step(`a token that ${fault} gets 401`, async () => {
      assert.deepEqual(await fetchStatuses("cart:ann", token), [401, 401]);
      await assert.rejects(openSocket(token), /HTTP\/1.1 401/);
    });
  }

  await t.step(
    "a token that expires closes its connections, except that of a Spoke with a token function",
    async () => {
      // A slow machine needs a longer lifetime to connect within it.
      for (let seconds = 2;; seconds *= 2) {
        const exp = Date.now() / 1000 + seconds;
        const token = await signToken({ exp });
        const unused = [token];
        await using spoke = new Spoke(`ws://${hub}`, { token: () => unused.pop() ?? signToken() });
        await using cart = spoke.subscribe("cart:ann");
        await spoke.publish("cart:ann", "before");
        using socket = await openSocket(token).catch(() => undefined);
        const stream = await openStream("cart:ann", token);
        const wasInTime = Date.now() / 1000 < exp;
        await within(stream.text(), "the end of the stream");
        if (!wasInTime) continue;

        assert.equal(stream.status, 200);
        assert.equal((await socket?.ending())?.code, 1013);
        await spoke.publish("cart:ann", "after");
        for (const expected of ["before", "after"]) assert.equal((await cart.next()).value?.detail, expected);
        return;
      }
    },
  );

  async function runInService(line: string): Promise<void> {
    await service.write(`${line}\n`);
    assert.equal(await service.stdout.next() ?? await service.stderr.rest(), "done");
  }

  await t.step("a room is granted and taken away on an open connection, and a logout closes it", async () => {
    const token = await signToken({ sid: "2" });
    await using spoke = new Spoke(`ws://${hub}`, { token: () => token });
    await assert.rejects(spoke.subscribe("chat:garden").next(), { code: "forbidden" });
    await runInService('setRooms(hub, "ann", ["garden", "*"])');
    assert.deepEqual(await fetchStatuses("chat:hall", token), [403, 403]);
    await using room = spoke.subscribe("chat:garden");
    await spoke.publish("chat:garden", "hello");
    assert.equal((await room.next()).value?.detail, "hello");
    await runInService('setRooms(hub, "ann", [])');
    await assert.rejects(room.next(), { code: "forbidden" });

    using socket = await openSocket(token);
    await runInService('logOut(hub, "ann", "2")');
    assert.equal((await socket.ending())?.code, 4401);
    assert.deepEqual(await fetchStatuses("cart:ann", token), [401, 401]);
  });

  await t.step("the service does not start without a secret", async () => {
    await using unsafe = startService("");
    assert.match((await unsafe.stderr.rest()).join("\n"), /Error: cannot check tokens/);
  });
});
