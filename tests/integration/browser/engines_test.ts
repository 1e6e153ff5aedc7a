/** The pages of two examples, a `Spoke` and the dashboard in each browser engine, across outages and the Back button. */
import assert from "node:assert/strict";
import type { Socket } from "node:net";
import { openBus } from "../../../mod.ts";
import { MISSED_PAYLOAD, serveCutStream } from "../../servers/hub/cut_stream.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { within } from "../../support/deadline.ts";
import { freePort } from "../../support/ports.ts";
import { startTcpProxy } from "../../support/tcp_proxy.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { CHROMIUM, ENGINES, startEngine, type Tab } from "./engines.ts";

/** More pages than a browser has connections for one host. */
const VISIT_COUNT = 9;

/** A missed and a live payload for each use of the Back button. A restored page must survive being left again. */
const BACK_ROUNDS = ["bc", "de"];

const TOKEN_TOPIC = "session.s1.answer.1";

/** A page that follows a topic of the hub at port 8080. */
interface Subject {
  readonly name: string;
  readonly html: string;
  readonly topic: string;
  /** Returns the text of the page after events with these letters. */
  readonly format: (letters: string) => string;
}

function readPage(example: string): string {
  return Deno.readTextFileSync(`examples/${example}/index.html`);
}

const EXAMPLE_PAGES: readonly Subject[] = [
  {
    name: "the page of examples/event-source",
    html: readPage("event-source"),
    topic: "sensor.1",
    format: (letters) => `sensor.1: ${letters.at(-1)}`,
  },
  { name: "the page of examples/agents", html: readPage("agents"), topic: TOKEN_TOPIC, format: String },
];

const SUBJECTS: readonly Subject[] = [
  ...EXAMPLE_PAGES,
  {
    name: "a page with a Spoke",
    html: `<pre id="answer"></pre>
      <script type="module">
      import { Spoke } from "http://127.0.0.1:8080/spoke.js";
      const tokens = new Spoke("ws://127.0.0.1:8080/").subscribe("${TOKEN_TOPIC}", { from: "start" });
      for await (const { detail } of tokens) answer.append(detail);
      </script>`,
    topic: TOKEN_TOPIC,
    format: String,
  },
];

/** Runs before a page's own script. It records the page's connections, counts their failures, and shifts its clock. */
const PROBE = `<script>
  var probe = { connections: [], failures: 0, skippedMs: 0 };
  Date.now = () => new Date().getTime() + probe.skippedMs;
  for (const [name, failure] of [["EventSource", "error"], ["WebSocket", "close"]]) {
    globalThis[name] = class extends globalThis[name] {
      constructor(...args) {
        super(...args);
        probe.connections.push(this);
        this.addEventListener(failure, () => probe.failures++);
      }
    };
  }
</script>`;

/**
 * Serves a page on a site of its own, beside a hub, and opens it. It shows one event, `a`.
 *
 * @param forward If given, the page reaches the hub through a TCP proxy with this function.
 */
async function openSubject(
  resources: AsyncDisposableStack,
  tab: Tab,
  { html, topic, format }: Subject,
  forward?: (client: Socket, server: Socket) => void,
) {
  const address = `sqlite:${resources.use(temporaryDirectory()).path}/bus.db`;
  const bus = resources.use(await openBus(address));
  const port = await freePort();
  const pagePort = forward === undefined ? port : resources.use(await startTcpProxy(port, forward)).port;
  const site = resources.use(Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => {
    const body = url.endsWith("/away") ? "away" : PROBE + html.replaceAll("8080", `${pagePort}`);
    return new Response(body, { headers: { "content-type": "text/html" } });
  }));
  const origin = `http://localhost:${site.addr.port}`;
  const startHub = async () =>
    resources.use(await HubProcess.start("--listen", `${port}`, "--allow-origin", origin, address));
  const hub = await startHub();
  resources.defer(() => tab.driver.get("about:blank"));

  let letters = "";
  async function publish(letter: string): Promise<void> {
    await bus.publish(topic, letter);
    letters += letter;
  }
  /** Waits until the page has each event once, and one connection. */
  async function expectCaughtUp(): Promise<void> {
    await tab.waitFor('document.querySelector("#sensors, #answer").textContent', format(letters));
    await tab.waitFor("probe.connections.filter((each) => each.readyState !== each.CLOSED).length", 1);
  }
  /** Waits until the page has caught up, and then until it shows a new event. */
  async function expectLive(letter: string): Promise<void> {
    await expectCaughtUp();
    await publish(letter);
    await expectCaughtUp();
  }

  await publish("a");
  await tab.driver.get(origin);
  await expectCaughtUp();
  return { tab, hub, origin, startHub, publish, expectCaughtUp, expectLive };
}

type Scene = Awaited<ReturnType<typeof openSubject>>;

const RULES: Readonly<Record<string, (scene: Scene) => Promise<void>>> = {
  async "resumes when the hub was down at its retry"({ tab, hub, startHub, publish, expectLive }) {
    await hub[Symbol.asyncDispose]();
    await publish("b");
    // The first failure is the end of the open connection.
    await tab.waitFor("probe.failures >= 2");
    await startHub();
    await expectLive("c");
  },

  async "resumes after a proxy's 502"({ hub, startHub, publish, expectLive }) {
    await hub[Symbol.asyncDispose]();
    {
      const refused = Promise.withResolvers<void>();
      await using _proxy = Deno.serve({ hostname: "127.0.0.1", port: hub.port, onListen() {} }, (_, { completed }) => {
        refused.resolve(completed);
        return new Response("Bad Gateway", { status: 502, headers: { "access-control-allow-origin": "*" } });
      });
      await publish("b");
      await within(refused.promise, "a retry");
    }
    await startHub();
    await expectLive("c");
  },

  async "resumes after the Back button"({ tab, origin, publish, expectLive }) {
    for (const [missed, live] of BACK_ROUNDS) {
      await tab.leaveAndReturn(`${origin}/away`, () => publish(missed));
      await expectLive(live);
    }
  },
};

/** A `Spoke` has its own test of this, in `wake_test.ts`. */
async function testSilentConnection(tab: Tab, subject: Subject): Promise<void> {
  await using resources = new AsyncDisposableStack();
  const streams: Socket[] = [];
  const { publish, expectCaughtUp, expectLive } = await openSubject(resources, tab, subject, (client, server) => {
    client.pipe(server).pipe(client);
    // A browser may open a spare connection. That one has to stay usable.
    client.once("data", () => streams.push(server));
  });
  /** Moves the page's clock as a sleep does, and returns when the page's timer has run. */
  const skip = (ms: number) =>
    tab.driver.executeAsyncScript(`probe.skippedMs += ${ms}; setTimeout(arguments[0], 1500)`);
  const countConnections = () => tab.driver.executeScript("return probe.connections.length");

  for (const letter of "bcd") {
    await skip(20_000);
    await expectLive(letter);
  }
  assert.equal(await countConnections(), 1, "the page has replaced a stream that brought events");

  // The second time, the stream that goes silent has brought no new event.
  for (const missed of ["", "ef"]) {
    for (const stream of streams) stream.unpipe();
    for (const letter of missed) await publish(letter);
    await skip(60_000);
    await tab.waitFor("probe.connections.at(-1).readyState === EventSource.OPEN");
    await expectCaughtUp();
  }
  await expectLive("g");
  assert.equal(await countConnections(), 3);
}

async function testFirstPosition(tab: Tab): Promise<void> {
  using directory = temporaryDirectory();
  await using hub = await HubProcess.start(directory.path);
  await using proxy = serveCutStream(hub.url);
  await tab.driver.get(`http://127.0.0.1:${proxy.addr.port}/`);
  await tab.driver.executeScript(`new EventSource("/sub/color").onmessage = ({ target, data }) => {
    target.close();
    document.title = JSON.parse(data).payload;
  }`);
  await tab.waitFor('document.title !== ""');
  assert.equal(await tab.driver.getTitle(), MISSED_PAYLOAD);
}

/** Opens the dashboard, publishes, leaves and returns, searches, and lists the clients. */
async function testDashboard(tab: Tab): Promise<void> {
  using directory = temporaryDirectory();
  await using bus = await openBus(directory.path);
  await using hub = await HubProcess.start(directory.path);
  const find = (css: string) => tab.driver.findElement({ css });
  const expectPayloads = (payloads: string) =>
    tab.waitFor(
      'Array.from(document.querySelectorAll("#tail .event .payload"), (cell) => cell.textContent).join(" ")',
      payloads,
    );
  await bus.publish("color.door", "red");
  await tab.driver.get(hub.url);
  await expectPayloads("red");

  await find("#publish-topic").sendKeys("color.wall");
  await find("#publish-payload").sendKeys("green");
  await find("#publish-button").click();
  await expectPayloads("green red");
  await tab.waitFor('document.querySelector("#total").textContent', "2");
  await tab.waitFor('document.querySelector("canvas").width > 0');

  let payloads = "green red";
  for (const [missed, live] of BACK_ROUNDS) {
    await tab.leaveAndReturn(`${hub.url}/access`, () => bus.publish("letter", missed));
    await expectPayloads(payloads = `${missed} ${payloads}`);
    await bus.publish("letter", live);
    await expectPayloads(payloads = `${live} ${payloads}`);
  }

  await find("#search").sendKeys("color.*");
  await expectPayloads("green red");
  await find("#clients-button").click();
  await tab.waitFor('document.querySelector("#clients tr") !== null');
}

for (const engine of ENGINES) {
  Deno.test(`in ${engine.name}`, async (t) => {
    await using resources = new AsyncDisposableStack();
    const tab = await startEngine(resources, engine);
    for (const subject of SUBJECTS) {
      for (const [rule, check] of Object.entries(RULES)) {
        await t.step(`${subject.name} ${rule}`, async () => {
          await using resources = new AsyncDisposableStack();
          await check(await openSubject(resources, tab, subject));
        });
      }
    }
    for (const page of EXAMPLE_PAGES) {
      await t.step(`${page.name} replaces only a silent connection`, () => testSilentConnection(tab, page));
    }
    await t.step("an EventSource misses no event when it is cut before the first", () => testFirstPosition(tab));
    await t.step("the dashboard works throughout a visit", () => testDashboard(tab));
  });
}

Deno.test("in Chromium, whose kept pages hold on to their connections", async (t) => {
  await using resources = new AsyncDisposableStack();
  const tab = await startEngine(resources, CHROMIUM);
  async function visitRepeatedly(url: string, expectShown: () => Promise<void>): Promise<void> {
    for (let visit = 1; visit <= VISIT_COUNT; visit++) {
      // A request that finds no free connection waits for a minute, until Chromium drops a page from its cache.
      await within(tab.driver.get(`${url}/?${visit}`).then(expectShown), `visit ${visit}`, 30_000);
    }
  }
  for (const subject of SUBJECTS) {
    await t.step(`${subject.name} is live on each of nine visits`, async () => {
      await using resources = new AsyncDisposableStack();
      const { origin, expectCaughtUp } = await openSubject(resources, tab, subject);
      await visitRepeatedly(origin, expectCaughtUp);
    });
  }
  await t.step("the dashboard is live on each of nine visits", async () => {
    await using hub = await HubProcess.start();
    await visitRepeatedly(
      hub.url,
      () => tab.waitFor('document.querySelector("#connection").dataset.state', "connected"),
    );
  });
});
