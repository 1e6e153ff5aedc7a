/** The rules that a `Visitor` and its `Access` apply on every interface. Each case lists all clients that pass it. */
import assert from "node:assert/strict";
import { HubBus, MemoryBus, type RawBus, SqliteBus } from "../../../lib/backends/mod.ts";
import type { RawPublishOptions } from "../../../lib/core/bus/bus.ts";
import { isTurnOver } from "../../../lib/platform/async/fair_share.ts";
import { BusError } from "../../../lib/platform/errors/bus_error.ts";
import { parseTokenLine } from "../../../lib/servers/auth/tokens.ts";
import type { AccessListener, Visitor } from "../../../lib/servers/auth/visitor.ts";
import { Access, ClientLimiter, serveHub } from "../../../lib/servers/hub/mod.ts";
import { take } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { createVisitor } from "./visitors.ts";

const parseUser = (line: string) => parseTokenLine(`s3cret ${line}`)?.access ?? assert.fail(line);

const CLIENTS = {
  /** A client of a server without tokens. */
  open: undefined,
  root: parseUser("root all"),
  mirror: parseUser("mirror pub=> sub=> link"),
  reader: parseUser("reader sub=> work=*"),
  ann: parseUser("ann pub=chat pub=news schedule=chat schedule=door sub=chat sub=ollie.job.> work=mail priority=5"),
  nameless: new Access({ publish: ["chat"], schedule: ["chat"] }),
};

type ClientName = keyof typeof CLIENTS;

/** Returns whether a client passes, or throws if it does not. */
type Check = (visitor: Visitor) => boolean | void;

const ANN_INBOX = CLIENTS.ann.inbox;
const LATER = { due: "2999-01-01T00:00:00.000000Z" };

function passes(check: Check, visitor: Visitor): boolean {
  try {
    return check(visitor) !== false;
  } catch (error) {
    if (error instanceof BusError && error.code === "forbidden") return false;
    throw error;
  }
}

const publish = (topic: string, options?: RawPublishOptions): Check => (visitor) =>
  visitor.checkPublish({ topic, options });
const subscribe = (filter: string): Check => (visitor) => {
  assert.equal(passes(() => visitor.checkSubscribe(filter), visitor), visitor.maySubscribe(filter));
  return visitor.maySubscribe(filter);
};
const read = (topic: string): Check => (visitor) => visitor.mayRead(topic);
const receive = (topic: string): Check => (visitor) => visitor.mayReceive(topic);
const readSchedule = (topic: string, author?: string): Check => (visitor) => {
  const headers = author === undefined ? undefined : { "published-by": author };
  return visitor.mayReadSchedule({ id: "1", time: LATER.due, topic, headers, payload: new Uint8Array() });
};
const readAnnouncement = (payload?: Uint8Array | "lost"): Check => (visitor) => {
  const mayRead = visitor.mayRead("ollie.job.mail.done", payload);
  const mayReceive = visitor.mayReceive("ollie.job.mail.done", payload);
  assert.equal(mayRead, mayReceive && visitor.maySubscribe("ollie.job.>"));
  return mayRead;
};
const announce = (topic?: string) => new TextEncoder().encode(JSON.stringify({ group: "mail", topic }));
const join = (group: string, filters?: string[]): Check => (visitor) =>
  visitor.checkJoin({ group, filters, options: {} });
const useLease = (group: string, topic: string): Check => (visitor) =>
  visitor.mayUseLease(group, { id: "1", topic, secret: "s" });

const READERS_OF_ALL: ClientName[] = ["open", "root", "mirror", "reader"];

const RULES: Record<string, [Check, ClientName[]]> = {
  "publish on a topic": [publish("news"), ["open", "root", "mirror", "ann"]],
  "publish on a topic that is listed only for schedules": [publish("door"), ["open", "root", "mirror"]],
  "delay an event": [publish("chat", LATER), ["open", "root", "ann"]],
  "delay an event on a topic that is listed only for publishing": [publish("news", LATER), ["open", "root"]],
  "delay an event on a topic that is listed only for schedules": [publish("door", LATER), ["open", "root"]],
  "repeat an event each minute": [publish("chat", { cron: "* * * * *" }), ["open", "root", "ann"]],
  "repeat an event each second": [publish("chat", { cron: "* * * * * *" }), ["open", "root"]],
  "name the buses that an event has been on": [publish("chat", { via: [] }), ["open", "root", "mirror"]],
  "use the priority 5": [publish("chat", { headers: { "job-priority": "5" } }), ["open", "root", "ann"]],
  "use the priority 6": [publish("chat", { headers: { "Job-Priority": "6" } }), ["open", "root"]],
  "ask for an answer in ann's inbox": [
    publish("chat", { headers: { "Reply-To": `${ANN_INBOX}1` } }),
    ["open", "root", "mirror", "ann"],
  ],

  "subscribe to a topic": [subscribe("chat"), [...READERS_OF_ALL, "ann"]],
  "subscribe to direct:ann": [subscribe("direct:ann"), ["open", "ann"]],
  "subscribe to direct:anna": [subscribe("direct:anna"), ["open"]],
  "subscribe to direct:*": [subscribe("direct:*"), READERS_OF_ALL],
  "subscribe to direct: without a name": [subscribe("direct:"), READERS_OF_ALL],
  "subscribe to a name that begins with *": [subscribe("direct:*x"), ["open"]],
  "subscribe to ann's inbox": [subscribe(`${ANN_INBOX}1`), ["open", "root", "mirror", "ann"]],
  "subscribe to reply.*": [subscribe("reply.*"), READERS_OF_ALL],
  "subscribe to an inbox that begins with >": [subscribe("reply.>x"), ["open", "root", "mirror"]],

  "read a topic": [read("news"), READERS_OF_ALL],
  "read direct:ann": [read("direct:ann"), ["open", "ann"]],
  "receive direct:ann": [receive("direct:ann"), ["open", "ann"]],
  "read an answer to ann": [read(`${ANN_INBOX}1`), ["open", "root", "mirror", "ann"]],
  "receive an answer to ann": [receive(`${ANN_INBOX}1`), ["open", "root", "mirror", "ann"]],
  "read an answer that ends with ann's inbox": [read(`reply.x.${ANN_INBOX}`), ["open", "root", "mirror"]],
  "read the announcement of a job for chat": [readAnnouncement(announce("chat")), [...READERS_OF_ALL, "ann"]],
  "read the announcement of a job for news": [readAnnouncement(announce("news")), READERS_OF_ALL],
  "read the announcement of a job for an announcement": [
    readAnnouncement(announce("ollie.job.news.done")),
    READERS_OF_ALL,
  ],
  "read an announcement that names no topic": [readAnnouncement(announce()), READERS_OF_ALL],
  "read an announcement whose payload is unknown": [readAnnouncement(), READERS_OF_ALL],
  "learn that an announcement is lost": [readAnnouncement("lost"), [...READERS_OF_ALL, "ann"]],

  "cancel a schedule of ann": [(visitor) => visitor.mayManage("ann"), ["open", "root", "ann"]],
  "cancel a schedule without an author": [(visitor) => visitor.mayManage(undefined), ["open", "root"]],
  "read a schedule of bob": [readSchedule("chat", "bob"), ["open", "root"]],
  "read a schedule without an author": [readSchedule("chat"), ["open", "root"]],
  "read a direct event that ann has scheduled for bob": [readSchedule("direct:bob", "ann"), ["open", "ann"]],

  "work in the group mail": [(visitor) => visitor.checkWork("mail"), ["open", "root", "reader", "ann"]],
  "work in the group mail-eu": [(visitor) => visitor.checkWork("mail-eu"), ["open", "root", "reader"]],
  "join a group for chat": [join("mail", ["chat"]), ["open", "root", "reader", "ann"]],
  "join a group for chat and news": [join("mail", ["chat", "news"]), ["open", "root", "reader"]],
  "join a group for direct:ann": [join("mail", ["direct:ann"]), ["open", "ann"]],
  "join a group without filters": [join("mail"), ["open", "root", "reader"]],
  "use the lease of a job for news": [useLease("mail", "news"), ["open", "root", "reader"]],
  "use the lease of a job for an announcement": [
    useLease("mail", "ollie.job.news.done"),
    ["open", "root", "reader", "ann"],
  ],

  "read the metrics": [(visitor) => visitor.checkReadMetrics(), READERS_OF_ALL],
  "list the connections": [(visitor) => visitor.checkListConnections(), ["open", "root"]],
  "count on seeing every event": [(visitor) => !visitor.hasHiddenEvents, ["open"]],
};

for (const [action, [check, allowed]] of Object.entries(RULES)) {
  Deno.test(`only the clients with the permission may ${action}`, async () => {
    await using bus = new MemoryBus();
    const passing = Object.entries(CLIENTS).filter(([, access]) => passes(check, createVisitor(bus, access)));
    assert.deepEqual(passing.map(([name]) => name), allowed);
  });
}

Deno.test("a client is restricted when it lacks any one of the permissions of a full token", async () => {
  await using bus = new MemoryBus();
  const isRestricted = (words: string) => createVisitor(bus, parseUser(`ann ${words}`)).isRestricted;
  assert.deepEqual(["pub=> sub=> work=* link", "pub=* sub=* work=* link"].filter(isRestricted), []);
  for (const words of ["pub=a sub=> work=* link", "pub=> sub=a work=* link", "pub=> sub=> work=a link"]) {
    assert(isRestricted(words), words);
  }
  assert(isRestricted("pub=> sub=> work=*"));
});

Deno.test("a priority in a token also limits a client that has all other permissions", async () => {
  await using bus = new MemoryBus();
  const visitor = createVisitor(bus, parseUser("ann pub=> sub=> work=* link priority=0"));
  assert(!passes(publish("chat", { headers: { "job-priority": "1" } }), visitor));
});

Deno.test("too high a priority is final, unless a link has sent the event and can retry it", async () => {
  await using bus = new MemoryBus();
  const mirror = createVisitor(bus, CLIENTS.mirror);
  const headers = { "job-priority": "1" };
  assert.throws(() => publish("chat", { headers })(mirror), { name: "RefusedEventError" });
  assert.throws(() => publish("chat", { headers, via: [] })(mirror), { name: "BusError" });
});

Deno.test("a worker may announce the ends of jobs only if it may publish each outcome", async () => {
  await using bus = new MemoryBus();
  const outcomes = ["dead", "done", "cancelled", "expired"];
  const check: Check = (visitor) => visitor.checkJoin({ group: "mail", filters: [], options: { announce: true } });
  for (const missing of [...outcomes, undefined]) {
    const topics = outcomes.filter((outcome) => outcome !== missing).map((outcome) => `ollie.job.mail.${outcome}`);
    const visitor = createVisitor(bus, new Access({ work: ["mail"], publish: topics }));
    assert.equal(passes(check, visitor), missing === undefined, missing);
  }
});

Deno.test("a client sees addresses with a full token, or on the machine of a server without tokens", async () => {
  await using bus = new MemoryBus();
  const selectClients = (address: string) =>
    Object.entries(CLIENTS).filter(([, access]) => createVisitor(bus, access, { address }).mayReadAddresses)
      .map(([name]) => name);
  assert.deepEqual(["127.0.0.1", "192.0.2.7"].map(selectClients), [["open", "root"], ["root"]]);
});

Deno.test("the option link of a connection overrides its permissions", async () => {
  await using bus = new MemoryBus();
  for (const access of [CLIENTS.open, CLIENTS.root, CLIENTS.ann]) {
    for (const link of [true, false]) {
      assert.equal(passes(publish("chat", { via: [] }), createVisitor(bus, access, { link })), link);
    }
  }
});

/** Publishes an event on `chat`. Returns its id, or throws its refusal. */
async function send(visitor: Visitor, options: RawPublishOptions = {}): Promise<string> {
  const [result] = await visitor.publish([{ topic: "chat", payload: "x", options }]);
  if (result instanceof Error) throw result;
  return result.id;
}

/** Returns clients that differ only in their names, some of which are hard to tell apart. */
function createNamesakes(bus: RawBus): Visitor[] {
  const names = ["ann", "Ann", "ann1", 'ann"', "undefined"];
  const restricted = names.map((name) => new Access({ name, publish: ["chat"], schedule: ["chat"] }));
  return [...restricted, CLIENTS.root, Access.full(), CLIENTS.open].map((access) => createVisitor(bus, access));
}

for (
  const [subject, createOptions] of Object.entries({
    "an idempotency key": (key: string) => ({ key }),
    "a producer": (id: string) => ({ producer: { id, sequence: 0, oldest: 0 } }),
    "the key of a schedule": (key: string) => ({ key, ...LATER }),
  })
) {
  Deno.test(`${subject} matches only the earlier events of the same user`, async () => {
    using directory = temporaryDirectory();
    await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
    const sendAll = () =>
      Promise.all(
        createNamesakes(bus).flatMap((visitor) => ["1", "11", '"1'].map((key) => send(visitor, createOptions(key)))),
      );
    const ids = await sendAll();
    assert.equal(new Set(ids).size, ids.length);
    assert.deepEqual(await sendAll(), ids);
  });
}

Deno.test("a server without tokens shares its keys with the other publishers of its bus", async () => {
  await using bus = new MemoryBus();
  const { id } = await bus.publish("chat", "x", { key: "k" });
  assert.equal(await send(createVisitor(bus, undefined), { key: "k" }), id);
});

Deno.test("each name has its own inbox", async () => {
  await using bus = new MemoryBus();
  const others = Array.from({ length: 100 }, (_, index) => createVisitor(bus, new Access({ name: `user${index}` })));
  const inboxes = [...createNamesakes(bus), ...others].map(({ inbox }) => inbox);
  assert.equal(new Set(inboxes).size, inboxes.length);
});

Deno.test("a key cancels only the schedule of the client's own user", async () => {
  await using bus = new MemoryBus();
  const visitors = createNamesakes(bus);
  const ids = await Promise.all(visitors.map((visitor) => send(visitor, { key: "k", ...LATER })));
  // Without a name, it has the same keys as the full token without one.
  assert.equal(await createVisitor(bus, CLIENTS.nameless).cancelSchedule("chat", "k"), false);
  for (const [index, visitor] of visitors.entries()) {
    assert(await visitor.cancelSchedule("chat", "k"));
    assert.deepEqual(new Set((await bus.later.list()).map(({ id }) => id)), new Set(ids.slice(index + 1)));
  }
});

Deno.test("a restricted client lists only the schedules of its own user", async () => {
  await using bus = new MemoryBus();
  const { open, root, ann, nameless } = CLIENTS;
  for (const access of [open, root, ann]) await send(createVisitor(bus, access), LATER);
  const listAuthors = async (access: Access | undefined) =>
    (await createVisitor(bus, access).listSchedules()).map(({ author }) => author);
  assert.deepEqual(await Promise.all([root, ann, nameless].map(listAuthors)), [
    [undefined, "root", "ann"],
    ["ann"],
    [],
  ]);
});

Deno.test("a restricted client has no schedules on another hub, which has its own names", async () => {
  await using bus = new MemoryBus();
  const tokens = { authenticate: () => Promise.resolve(Access.full({ name: "ann" })) };
  await using hub = await serveHub(bus, { port: 0, tokens });
  await using upstream = new HubBus(hub.url.replace("http", "ws"), { token: "s3cret" });
  await upstream.publish("chat", "", LATER);
  const ann = createVisitor(upstream, CLIENTS.ann);
  assert.deepEqual([ann.mayManage("ann"), await ann.listSchedules()], [false, []]);
  await assert.rejects(send(ann, LATER), { code: "unsupported" });
});

Deno.test("a client cannot choose the author of its event", async () => {
  await using bus = new MemoryBus();
  await using events = bus.subscribe("chat");
  for (const access of [CLIENTS.ann, CLIENTS.root, CLIENTS.nameless, CLIENTS.open]) {
    for (const name of ["published-by", "Published-By"]) {
      await send(createVisitor(bus, access), { headers: { [name]: "bob" } });
      assert.equal((await take(events, 1))[0].headers?.["published-by"], access?.name);
    }
  }
});

Deno.test("an event has no author on a bus that cannot vouch for one", async () => {
  await using bus = new MemoryBus();
  Object.defineProperty(bus, "capabilities", { value: { ...bus.capabilities, publishedBy: false } });
  await using events = bus.subscribe("chat");
  await send(createVisitor(bus, CLIENTS.ann), { headers: { "published-by": "bob" } });
  assert.equal((await take(events, 1))[0].headers, undefined);
});

Deno.test("only a link can choose the time of its event", async () => {
  await using bus = new MemoryBus();
  await using events = bus.subscribe("chat");
  const time = "2001-01-01T00:00:00.000000Z";
  for (const access of [CLIENTS.mirror, CLIENTS.ann]) await send(createVisitor(bus, access), { time });
  assert.deepEqual((await take(events, 2)).map((event) => (event.originalTime ?? event.time).startsWith("2001")), [
    true,
    false,
  ]);
});

Deno.test("a topic that retention cannot make room on refuses only restricted clients", async () => {
  await using bus = Object.defineProperty(new MemoryBus(), "upkeep", { value: { findFullRule: () => "it is full" } });
  await assert.rejects(send(createVisitor(bus, CLIENTS.ann)), { code: "overloaded", message: /it is full/ });
  await send(createVisitor(bus, CLIENTS.root));
});

/** The example in GitHub's documentation. */
const WEBHOOK = {
  access: new Access({ name: "github", publish: ["chat"], secrets: ["It's a Secret to Everybody"] }),
  body: new TextEncoder().encode("Hello, World!"),
  headers: new Headers({
    "x-hub-signature-256": "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17",
  }),
};

Deno.test("a client with a secret may publish on its topics only after a valid signature", async () => {
  await using bus = new MemoryBus();
  const visitor = createVisitor(bus, WEBHOOK.access);
  assert(!WEBHOOK.access.mayPublish("chat"));
  await assert.rejects(visitor.verifySignature(WEBHOOK.headers, new Uint8Array()), { status: 401 });
  await assert.rejects(send(visitor), { code: "forbidden" });
  await visitor.verifySignature(WEBHOOK.headers, WEBHOOK.body);
  await send(visitor);
  assert(!passes(publish("news"), visitor));
});

Deno.test("unsigned requests do not use up the rate of a client with a secret", async () => {
  await using bus = new MemoryBus();
  const visitor = createVisitor(bus, WEBHOOK.access, { limiter: new ClientLimiter({ bytes: 1 }) });
  visitor.chargeRate(1, 10_000);
  await visitor.verifySignature(WEBHOOK.headers, WEBHOOK.body);
  await send(visitor);
});

Deno.test("a client has no permission left when its listener learns of its revocation", async () => {
  await using bus = new MemoryBus();
  const listeners: AccessListener[] = [];
  const login = { resolveAccess: assert.fail, watch: (listener: AccessListener) => void listeners.push(listener) };
  const visitor = createVisitor(bus, CLIENTS.root, { login });
  const allowed: boolean[] = [];
  visitor.watch(() => void allowed.push(...[read("chat"), publish("chat")].map((check) => passes(check, visitor))));
  await listeners[0](new BusError("forbidden", "revoked"));
  assert.deepEqual(allowed, [false, false]);
});

Deno.test("a refresh finds the permissions that a client has after it has waited for its turn", async () => {
  await using bus = new MemoryBus();
  let access = CLIENTS.ann;
  const visitor = createVisitor(bus, access, { login: { resolveAccess: () => Promise.resolve(access), watch() {} } });
  await visitor.run(() => {
    while (!isTurnOver());
    const refreshed = visitor.refresh();
    access = new Access({ name: "ann" });
    return refreshed;
  });
  assert(!visitor.mayRead("chat"));
});
