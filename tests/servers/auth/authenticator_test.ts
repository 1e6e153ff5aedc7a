/** Which token counts for a request or a session, and for how long. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { yieldToEventLoop } from "../../../lib/platform/async/event_loop.ts";
import { BusError } from "../../../lib/platform/errors/bus_error.ts";
import { realTime } from "../../../lib/platform/time/clock.ts";
import { chainVerifiers } from "../../../lib/servers/auth/access.ts";
import { Authenticator } from "../../../lib/servers/auth/authenticator.ts";
import type { AccessWatch } from "../../../lib/servers/auth/visitor.ts";
import { Access, ClientLimiter, Tokens } from "../../../lib/servers/hub/mod.ts";
import { until } from "../../support/deadline.ts";
import { replaceMethod } from "../../support/replace.ts";
import { bearer } from "./access_requests.ts";

const FORBIDDEN = { code: "forbidden" };

/** Returns permissions of ann that a test can recognize by their topic. */
const allow = (topic: string, expires = Infinity) => new Access({ name: "ann", subscribe: [topic], expires });

const SIGNER = new Access({ name: "ann", publish: ["push"], secrets: ["s3cret"] });

/** An authenticator whose tokens a test can change. Its clock stands still, unless the test moves it. */
class Fixture implements AsyncDisposable {
  readonly tokens = new Map([["old", allow("old")], ["new", allow("new")], ["signer", SIGNER]]);
  /** Each runs within one call of the verifier, whose answer is then out of date. */
  readonly meanwhile: (() => unknown)[] = [];
  readonly authenticator: Authenticator;
  now = Date.now();
  readonly #resources = new AsyncDisposableStack();

  constructor(anonymous = false) {
    this.#resources.adopt(Date.now, (now) => void (Date.now = now));
    Date.now = () => this.now;
    const bus = this.#resources.use(new MemoryBus());
    const options = { bus, limiter: new ClientLimiter(), tokens: this, anonymous, log: assert.fail };
    this.authenticator = new Authenticator("http", options);
  }

  async authenticate(token: string): Promise<Access | undefined> {
    const access = this.tokens.get(token);
    await this.meanwhile.shift()?.();
    return access;
  }

  /** Changes or revokes a token of ann. Resolves once her sessions have been checked. */
  change(token: string, access: Access | undefined): Promise<void> {
    if (access === undefined) this.tokens.delete(token);
    else this.tokens.set(token, access);
    return this.authenticator.recheck("ann");
  }

  /** Opens a session. Its `changes` are the topic of each new permission, or the code of the error that ends it. */
  async openSession(token = "old") {
    const visitor = await this.authenticator.authenticatePassword(token);
    const changes: string[] = [];
    const watch: AccessWatch = visitor.watch(async (change) => {
      // A listener may take time to close a subscription.
      if (change instanceof Access) await yieldToEventLoop();
      changes.push(change instanceof BusError ? change.code : change.readable[0]);
    });
    this.#resources.defer(watch.stop);
    return { visitor, changes, stop: watch.stop, renew: watch.renewToken ?? assert.fail };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }
}

const createRequest = (headers: HeadersInit = {}, query = "") => new Request(`http://localhost/${query}`, { headers });

Deno.test("a token with a secret is accepted only for a webhook", async () => {
  await using fixture = new Fixture();
  const { authenticator } = fixture;
  await assert.rejects(authenticator.authenticate(createRequest(bearer("signer"))), { status: 401 });
  await assert.rejects(authenticator.authenticatePassword("signer"), { status: 401 });
  await authenticator.authenticatePublisher(createRequest(bearer("signer")));
});

Deno.test("a token in a URL is refused if it can do more than publish", async () => {
  await using fixture = new Fixture();
  const logIn = () => fixture.authenticator.authenticatePublisher(createRequest({}, "?token=hook"));
  for (const more of [{ subscribe: ["chat"] }, { work: ["mail"] }, { link: true }]) {
    fixture.tokens.set("hook", new Access({ publish: ["push"], ...more }));
    await assert.rejects(logIn(), { status: 403 });
  }
  fixture.tokens.set("hook", new Access({ publish: ["push"] }));
  await logIn();
});

Deno.test("a server for anonymous clients refuses a wrong token, and lets no client without one link", async () => {
  await using fixture = new Fixture(true);
  await assert.rejects(fixture.authenticator.authenticatePassword("wrong"), { status: 401 });
  assert.equal((await fixture.authenticator.authenticatePassword(undefined)).access?.mayLink, false);
});

Deno.test("the first verifier of a chain that accepts a token decides", async () => {
  const chain = chainVerifiers([await Tokens.parse("a ann all"), await Tokens.parse("a eve all\nb bob all")]);
  const names = await Promise.all(["a", "b", "c"].map(async (token) => (await chain.authenticate(token))?.name));
  assert.deepEqual(names, ["ann", "bob", undefined]);
});

Deno.test("a login is refused when the tokens are replaced while its own is checked", async () => {
  await using fixture = new Fixture();
  fixture.meanwhile.push(async () => fixture.authenticator.replaceVerifier(await Tokens.parse("# none")));
  await assert.rejects(fixture.authenticator.authenticatePassword("old"), { status: 401 });
});

Deno.test("a refresh applies the present permissions of a token, until the millisecond of its expiry", async () => {
  await using fixture = new Fixture();
  fixture.tokens.set("old", Access.full({ name: "ann" }));
  const visitor = await fixture.authenticator.authenticatePassword("old");
  await fixture.change("old", allow("less", fixture.now + 1));
  await visitor.refresh();
  assert(visitor.isRestricted);
  fixture.now++;
  await assert.rejects(visitor.refresh(), { status: 401, message: /it has expired/ });
});

Deno.test("a session ends if its token was revoked between its login and the start of its watch", async () => {
  await using fixture = new Fixture();
  const visitor = await fixture.authenticator.authenticatePassword("old");
  await fixture.change("old", undefined);
  visitor.watch(() => {});
  await until("the revocation", () => !visitor.mayRead("old"));
});

Deno.test("a recheck resolves once each session of the user has applied its permissions", async () => {
  await using fixture = new Fixture();
  const sessions = [await fixture.openSession(), await fixture.openSession()];
  await fixture.change("old", allow("less"));
  assert.deepEqual(sessions.map(({ changes }) => changes), [["less"], ["less"]]);
  assert(sessions.every(({ visitor }) => visitor.mayRead("less") && !visitor.mayRead("old")));
});

Deno.test("a session ends for good when its token gets a secret", async () => {
  await using fixture = new Fixture();
  const { changes, renew } = await fixture.openSession();
  await fixture.change("old", SIGNER);
  await fixture.change("old", allow("old"));
  await renew("new");
  assert.deepEqual(changes, ["forbidden"]);
});

Deno.test("a revocation applies between an earlier check that was slow and a later one that is pending", async () => {
  await using fixture = new Fixture();
  const { changes } = await fixture.openSession();
  const finishers = [];
  for (const access of [allow("less"), undefined, undefined]) {
    const answer = Promise.withResolvers<void>();
    fixture.meanwhile.push(() => answer.promise);
    const checked = fixture.change("old", access);
    await until("the start of the check", () => fixture.meanwhile.length === 0);
    finishers.push(() => (answer.resolve(), checked));
  }
  await finishers[0]();
  await finishers[1]();
  assert.deepEqual(changes, ["less", "forbidden"]);
  await finishers[2]();
});

Deno.test("a session ends, and its client may reconnect, when the check of its token never ends", async () => {
  await using fixture = new Fixture();
  const { changes } = await fixture.openSession();
  const { setTimeout } = realTime;
  using _ = replaceMethod(realTime, "setTimeout", (callback) => setTimeout(callback, 0));
  await fixture.authenticator.replaceVerifier({ authenticate: () => new Promise(() => {}) });
  assert.deepEqual(changes, ["unavailable"]);
});

Deno.test("the verifier is not asked about a session that has ended while its check waited", async () => {
  await using fixture = new Fixture();
  const sessions = await Promise.all(Array.from({ length: 100 }, () => fixture.openSession()));
  const authenticate = mock.method(fixture, "authenticate");
  const checked = fixture.change("old", undefined);
  for (const { stop } of sessions) stop();
  await checked;
  assert(authenticate.mock.callCount() < sessions.length);
});

Deno.test("a session that has ended during a check gets no permissions", async () => {
  await using fixture = new Fixture();
  const { changes, stop } = await fixture.openSession();
  fixture.meanwhile.push(stop);
  await fixture.change("old", allow("more"));
  assert.deepEqual(changes, []);
});

Deno.test("a renewal keeps the old token if the new one is unknown, has a secret, or is another user's", async () => {
  await using fixture = new Fixture();
  const { changes, renew } = await fixture.openSession();
  await assert.rejects(renew("unknown"), FORBIDDEN);
  await assert.rejects(renew("signer"), FORBIDDEN);
  fixture.tokens.set("bob", Access.full({ name: "bob" }));
  assert.equal((await renew("bob")).name, "bob");
  await fixture.change("old", allow("still-old"));
  assert.deepEqual(changes, ["still-old"]);
});

Deno.test("a renewed session depends on its new token alone, also if the old one is being checked", async () => {
  await using fixture = new Fixture();
  const { changes, renew } = await fixture.openSession();
  fixture.meanwhile.push(() => renew("new"));
  await fixture.change("old", undefined);
  await fixture.change("new", allow("less"));
  await fixture.change("new", undefined);
  assert.deepEqual(changes, ["new", "less", "forbidden"]);
});

Deno.test("a renewal applies a change of its token that happens while the token is checked", async () => {
  await using fixture = new Fixture();
  const { changes, renew } = await fixture.openSession();
  fixture.meanwhile.push(() => fixture.change("new", allow("less")));
  assert.equal((await renew("new")).readable[0], "less");
  assert.deepEqual(changes, ["old", "less"]);
});

Deno.test("a session ends when its latest permissions expire, and not before", async () => {
  await using fixture = new Fixture();
  fixture.tokens.set("brief", allow("brief", fixture.now + 1));
  const [extended, stopped] = [await fixture.openSession("brief"), await fixture.openSession("brief")];
  const [shortened, unchanged] = [await fixture.openSession("old"), await fixture.openSession("brief")];
  await extended.renew("new");
  stopped.stop();
  await shortened.renew("brief");
  // The timers of the sessions fire first. The clock has not moved, as if it had been set back.
  await new Promise((resolve) => setTimeout(resolve, 5));
  assert.deepEqual(unchanged.changes, []);
  fixture.now++;
  await until("the expiry", () => shortened.changes.length > 1 && unchanged.changes.length > 0);
  assert.deepEqual(
    [extended, stopped, shortened, unchanged].map(({ changes }) => changes),
    [["new"], [], ["brief", "unavailable"], ["unavailable"]],
  );
});
