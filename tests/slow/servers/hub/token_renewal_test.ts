/** Clients that get their tokens from a function, at a hub that stores no events unless a test needs them. */
import assert from "node:assert/strict";
import { SignJWT } from "jose";
import { HubBus } from "../../../../lib/backends/mod.ts";
import { realTime } from "../../../../lib/platform/time/clock.ts";
import { Spoke, type SpokeStatus, type TokenProvider } from "../../../../lib/spoke/mod.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { startHub } from "../../../servers/hub/running_hub.ts";
import { until, within } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const SECRET = "0123456789abcdef".repeat(2);
const HOUR_MS = 3_600_000;
const { now } = Date;

function sign({ sub = "ann", ollie = "pub=> sub=> work=*", lifetimeMs = 24 * HOUR_MS } = {}): Promise<string> {
  return new SignJWT({ sub, ollie, aud: "chat", exp: (now() + lifetimeMs) / 1000 })
    .setProtectedHeader({ alg: "HS256" }).sign(new TextEncoder().encode(SECRET));
}

/** Holds back the timers that wait for hours, so that a test decides when a renewal is due. */
class RenewalTimers implements Disposable {
  readonly held: { readonly run: () => void; readonly delayMs: number }[] = [];
  readonly #original = realTime.setTimeout;

  constructor() {
    const original = this.#original;
    Object.assign(realTime, {
      setTimeout: (run: () => void, delayMs = 0) => {
        if (delayMs > HOUR_MS) this.held.push({ run, delayMs });
        return original(run, delayMs);
      },
    });
  }

  /** Waits until the hub has accepted the tokens of some connections. */
  wait(connections = 1): Promise<void> {
    return until("the next renewal", () => this.held.length >= connections);
  }

  async fire(connections = 1): Promise<void> {
    await this.wait(connections);
    for (const { run } of this.held.splice(0)) run();
  }

  [Symbol.dispose](): void {
    realTime.setTimeout = this.#original;
  }
}

function recordStatus(spoke: Spoke, ...types: ("__error" | "__disconnected" | "__missed")[]): SpokeStatus[] {
  const statuses: SpokeStatus[] = [];
  for (const type of types) spoke.addEventListener(type, ({ detail }) => statuses.push(detail));
  return statuses;
}

/** Calls each provider once, and the last one from then on. */
function chainProviders(...providers: TokenProvider[]): TokenProvider {
  let calls = 0;
  return () => providers[Math.min(calls++, providers.length - 1)]();
}

Deno.test("a client with a token function", async (t) => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/secret`, `${SECRET}\n`);
  const args = ["--jwt-secret-file", `${directory.path}/secret`, "--jwt-audience", "chat"];
  await using hub = await startHub("mem:", { args });
  const { url } = hub;

  await t.step("receives each event once and stays present while it renews", async () => {
    using timers = new RenewalTimers();
    await using spoke = new Spoke(url, { token: sign });
    const statuses = recordStatus(spoke, "__error", "__disconnected", "__missed");
    const received: unknown[] = [];
    spoke.addEventListener("n", ({ detail }) => received.push(detail));
    const room = spoke.presence("n");
    await room.ready;
    const { members } = room;
    const sent: number[] = [];
    for (let renewals = 0; renewals < 3; renewals++) {
      await timers.fire();
      while (timers.held.length === 0) await spoke.publish("n", sent.push(sent.length + 1));
    }
    await until("all events", () => received.length >= sent.length);
    assert.deepEqual(received, sent);
    assert.deepEqual(statuses, []);
    assert.equal(room.members, members);
  });

  await t.step("renews at half of the lifetime when its clock is wrong", async () => {
    using timers = new RenewalTimers();
    using _clock = { [Symbol.dispose]: () => void (Date.now = now) };
    Date.now = () => now() + 100 * HOUR_MS;
    await using _spoke = new Spoke(url, { token: sign });
    await timers.wait();
    assert.equal(Math.round(timers.held[0].delayMs / HOUR_MS), 12);
  });

  await t.step("reports each failure, and retries on the same connection", async () => {
    using timers = new RenewalTimers();
    const failures = [() => Promise.reject(new Error("offline")), () => "<html>", () => sign({ lifetimeMs: -5000 })];
    await using spoke = new Spoke(url, { token: chainProviders(sign, ...failures, sign) });
    const statuses = recordStatus(spoke, "__error", "__disconnected");
    await timers.fire();
    await timers.wait();
    assert.deepEqual(statuses.map(({ error }) => error?.code), ["unavailable", "unavailable", "forbidden"]);
    assert.match(statuses.map(({ reason }) => reason).join(), /offline.*not returned a token.*it has expired/);
  });

  await t.step("connects although the first call hangs and the next token has expired", async () => {
    const token = chainProviders(() => new Promise(() => {}), () => sign({ lifetimeMs: -5000 }), sign);
    await using spoke = new Spoke(url, { token });
    const errors = recordStatus(spoke, "__error");
    await spoke.publish("n", 1);
    assert.match(errors[0].reason, /no result within 10000 ms/);
  });

  await t.step("loses only the rights that the new token lacks", async () => {
    using timers = new RenewalTimers();
    let ollie = "pub=> sub=> work=*";
    await using spoke = new Spoke(url, { token: () => sign({ ollie }) });
    const statuses = recordStatus(spoke, "__error", "__disconnected");
    const [kept, lost] = [spoke.subscribe("garden"), spoke.subscribe("hr")];
    spoke.addEventListener("hr", () => {});
    const [room, worker] = [spoke.presence("hr"), spoke.work("g", "hr", () => {})];
    const roomCode = new Promise((resolve) => room.addEventListener("error", ({ detail }) => resolve(detail.code)));
    await Promise.all([kept.ready, lost.ready, room.ready, worker.ready]);
    const workerRefused = assert.rejects(worker.closed, { code: "forbidden" });
    ollie = "pub=> sub=garden";
    await timers.fire(2);
    await assert.rejects(lost.next(), { code: "forbidden" });
    await workerRefused;
    assert.equal(await roomCode, "forbidden");
    await spoke.publish("garden", "rose");
    assert.equal((await kept.next()).value?.detail, "rose");
    assert.deepEqual(statuses.map(({ topic, error }) => [topic, error?.code]), [["hr", "forbidden"]]);
  });

  for (const [reason, next] of [["logged out", () => null], ["another user", () => sign({ sub: "bob" })]] as const) {
    await t.step(`closes with the reason "${reason}"`, async () => {
      using timers = new RenewalTimers();
      await using spoke = new Spoke(url, { token: chainProviders(sign, next) });
      const events = spoke.subscribe("n");
      await timers.fire();
      await assert.rejects(events.next(), { code: "forbidden", message: new RegExp(reason) });
      await assert.rejects(spoke.publish("n", 1), { code: "forbidden" });
    });
  }

  await t.step("does not start a worker as another user", async () => {
    using timers = new RenewalTimers();
    await using spoke = new Spoke(url, { token: chainProviders(sign, () => sign({ sub: "bob" })) });
    await timers.wait();
    await using worker = spoke.work("others", "n", () => {});
    await assert.rejects(within(worker.ready, "the refusal"), { code: "forbidden", message: /another user/ });
  });

  await t.step("receives no event of a revoked filter, even if it does not unsubscribe", async () => {
    using client = await RawWebSocket.connect(hub.port, { protocols: [`ollie.token.${await sign()}`] });
    await client.subscribe("hr", "garden");
    await client.say({ type: "__authenticate", payload: { token: await sign({ ollie: "pub=> sub=garden" }) } });
    assert.deepEqual([(await client.hear()).type, (await client.hear()).type], ["__revoked", "__authenticated"]);
    for (const type of ["hr", "garden"]) await client.say({ type, payload: 1 });
    assert.equal((await client.hear()).type, "garden");
  });

  await t.step("can be a HubBus", async () => {
    using timers = new RenewalTimers();
    await using bus = new HubBus(url, { token: sign });
    await bus.groups.list();
    const colors = bus.subscribe("color");
    await colors.ready;
    await timers.fire();
    await bus.publish("color", "red");
    assert.equal((await colors.next()).value?.text(), "red");
  });

  await using storing = await startHub(`${directory.path}/bus`, { args });

  /** Lets the token of a subscriber expire, as on a laptop that sleeps. `login.token` is the next one. */
  async function expireSubscriber() {
    using timers = new RenewalTimers();
    const login = { token: await sign() };
    const spoke = new Spoke(storing.url, { token: () => login.token });
    const [closes, errors] = [recordStatus(spoke, "__disconnected"), recordStatus(spoke, "__error")];
    const events = spoke.subscribe("n");
    await events.ready;
    await timers.fire();
    // On a slow machine, a short token may expire before the hub has it.
    for (let lifetimeMs = 500; closes.length === 0; lifetimeMs *= 2) {
      const errorCount = errors.length;
      login.token = await sign({ lifetimeMs });
      await until("the expiry", () => {
        for (const { run } of timers.held.splice(0)) run();
        return closes.length > 0 || errors.length > errorCount;
      });
    }
    assert.equal(closes[0].code, 1013);
    await until(
      "the refusal",
      () => errors.some(({ reason }) => reason.includes(": cannot accept the token: it has expired;")),
    );
    return { spoke, events, login, [Symbol.asyncDispose]: () => spoke.close() };
  }

  await t.step("resumes after its token has expired", async () => {
    await using expired = await expireSubscriber();
    await using bob = new Spoke(storing.url, { token: await sign({ sub: "bob" }) });
    await bob.publish("n", "meanwhile");
    expired.login.token = await sign();
    assert.equal((await within(expired.events.next(), "the event")).value?.detail, "meanwhile");
  });

  await t.step("does not publish its queue as another user after a reconnect", async () => {
    await using expired = await expireSubscriber();
    const published = expired.spoke.publish("draft", "by ann");
    const token = expired.login.token = await sign({ sub: "bob" });
    await assert.rejects(published, /another user/);
    await using bob = new Spoke(storing.url, { token });
    await bob.publish("draft", "by bob");
    assert.equal((await bob.subscribe("draft", { from: { last: 2 } }).next()).value?.detail, "by bob");
  });
});
