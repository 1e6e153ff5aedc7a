/**
 * The columns of the table of who may do what, and the scene in which each of its cells runs.
 *
 * A row is a request for something of Ann's: her topic, her scheduled event or her job. Five clients send it:
 *
 * | column | the client |
 * | --- | --- |
 * | no token | has none |
 * | other user | is Bob, whose token lacks the permission |
 * | revoked | is Ann, whose token is revoked during the request |
 * | narrowed | is Ann, whose token gets Bob's permissions during the request |
 * | right token | is Ann |
 *
 * A cell has the server's answer, then `shows` if the client has received a secret, and then each effect on the bus. So
 * a cell with a refusal alone asserts that nothing was shown or changed. A cell with `-` does not run.
 */
import assert from "node:assert/strict";
import { MemoryBus, SqliteBus } from "../../../lib/backends/mod.ts";
import { scopeKey } from "../../../lib/core/bus/publish/recurrence.ts";
import { PUBLISHED_BY } from "../../../lib/core/event/headers.ts";
import { yieldToEventLoop } from "../../../lib/platform/async/event_loop.ts";
import { hasWaitingTurns } from "../../../lib/platform/async/fair_share.ts";
import { formatLeaseToken } from "../../../lib/protocols/hub/lease_token.ts";
import { Access, type AccessOptions, type TokenVerifier } from "../../../lib/servers/auth/access.ts";
import { SEQUENCE_HEADER } from "../../../lib/servers/ntfy/message.ts";
import { listTraffic } from "../../../lib/servers/shared/clients.ts";
import type { Served } from "../../../lib/servers/shared/listening.ts";
import { until } from "../../support/deadline.ts";
import { awaitReady, take, takeJob } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const COLUMNS = ["no token", "other user", "revoked", "narrowed", "right token"] as const;

type Column = typeof COLUMNS[number];

/** The payload of each event of a scene. */
export const SECRET = "s3cret";

/** The name of Ann's work group. */
export const GROUP = "payroll";

const JOB_TOPIC = "mail.acme";
const SCHEDULE_KEY = "reminder-7";

/** The texts that count as shown if a client receives one that it has not sent. */
const SECRETS = [SECRET, btoa(SECRET), GROUP, JOB_TOPIC, SCHEDULE_KEY, new Access({ name: "ann" }).inbox];

/** Ann's permissions, unless a section has others. Bob may use only the topic `chat` and the group `print`. */
export const ANN = {
  filters: { publish: ["news"], schedule: ["news"], subscribe: ["chat", "news", "mail.*"] },
  work: [GROUP],
} satisfies AccessOptions;

const BOB = { publish: ["chat"], schedule: ["chat"], subscribe: ["chat"], work: ["print"] } satisfies AccessOptions;

/** The permissions of a client that may work in Ann's group, but not read its jobs. */
export const ONLY_GROUP = { subscribe: ["chat"], work: [GROUP] } satisfies AccessOptions;

/** The permissions of a client that may read Ann's jobs, but not work in her group. */
export const ONLY_TOPICS = { filters: ANN.filters } satisfies AccessOptions;

/** Starts a server on a free port. */
type Serve = (
  bus: MemoryBus | SqliteBus,
  options: { port: number; tokens: TokenVerifier; log: () => void },
) => Promise<Omit<Served, "changeCertificate">> | Served;

/** The answer to a request. */
export interface Reply {
  /** The first word of the cell, such as a status. */
  readonly answer: string;
  /** All that the client has received. */
  readonly text: string;
  /** Whether the effects may follow the answer. */
  readonly isEarly?: boolean;
}

/** Rows that share a scene. */
export interface Section {
  /** Ends the name of each test, such as "while the body arrives". */
  readonly name: string;
  /** A line for each request, with its cells, each after a `|`. */
  readonly rows: string;
  /** Sends the request of a row, and calls {@linkcode Scene.interrupt} at some moment of it. */
  readonly send: (scene: Scene, request: string) => Promise<Reply>;
  /** Ann's permissions. */
  readonly ann?: AccessOptions;
  /** Bob's permissions, and Ann's once they are narrowed. */
  readonly bob?: AccessOptions;
  /** The topic of Ann's events; by default `news`. */
  readonly topic?: string;
  /** The topic of Ann's job; by default one of `mail.*`. */
  readonly jobTopic?: string;
  /** The things that are on the bus. A `store` and an `event` need a SQLite bus, which takes longer to open. */
  readonly has?: readonly ("store" | "event" | "schedule" | "job" | "dead job" | "lease" | "pause")[];
  /** Replaces {@linkcode SECRETS}. */
  readonly secrets?: readonly string[];
}

/** A server, its bus, and the client of one column. */
export class Scene extends AsyncDisposableStack {
  readonly bus: MemoryBus | SqliteBus;
  /** The client's token, which is the name of its user. */
  readonly token: string | undefined;
  /** The values of the placeholders in a request, such as `{group}`. */
  readonly values: Record<string, string>;
  url = "";
  /** Runs within the next call of the verifier, whose answer is then out of date. */
  onLogin: (() => unknown) | undefined;
  /** Replaces the tokens, or rechecks Ann, in the two columns that do so. */
  interrupt = () => Promise.resolve();
  /** Makes the server verify the token of a request again, and changes no permission. */
  touchTokens = () => Promise.resolve();
  readonly #column: Column;
  readonly #section: Section;
  #earlierFacts = new Set<string>();
  #hasPublished = () => Promise.resolve(false);

  constructor(section: Section, column: Column) {
    super();
    const { topic = "news", has = [] } = section;
    this.#column = column;
    this.#section = section;
    this.token = column === "no token" ? undefined : column === "other user" ? "bob" : "ann";
    this.values = { topic, filter: topic, group: GROUP, key: SCHEDULE_KEY, sequence: "s1" };
    const path = (has.includes("store") || has.includes("event")) && `${this.use(temporaryDirectory()).path}/bus.db`;
    this.bus = this.use(path ? new SqliteBus(path, { sync: false }) : new MemoryBus());
  }

  /** Fills the bus, and serves it. */
  async start(serve: Serve): Promise<void> {
    const { ann = ANN, bob = BOB, has = [] } = this.#section;
    if (has.includes("event")) await this.publishSecret();
    if (has.includes("schedule")) await this.#addSchedule();
    if (has.includes("job") || has.includes("dead job") || has.includes("lease")) await this.#addJob();
    if (has.includes("pause")) await this.bus.groups.pause(GROUP);
    await this.#watchEvents();
    await this.forgetEffects();

    const users = new Map([["ann", ann], ["bob", bob]]);
    const authenticate = async (name: string) => {
      const [permissions, { onLogin }] = [users.get(name), this];
      this.onLogin = undefined;
      await onLogin?.();
      return permissions && new Access({ name, ...permissions });
    };
    const server = this.use(await serve(this.bus, { port: 0, tokens: { authenticate }, log() {} }));
    this.url = server.url;
    this.touchTokens = () => server.changeTokens({ authenticate });
    this.interrupt = async () => {
      if (this.#column === "revoked") {
        users.delete("ann");
        await server.recheck("ann");
      } else if (this.#column === "narrowed") {
        users.set("ann", bob);
        await this.touchTokens();
      }
    };
  }

  /** Publishes an event on Ann's topic. */
  async publishSecret(): Promise<void> {
    await this.bus.publish(this.values.topic, SECRET);
  }

  async #addSchedule(): Promise<void> {
    const { id } = await this.bus.publish(this.values.topic, SECRET, {
      due: new Date(Date.now() + 3_600_000).toISOString(),
      key: scopeKey({ name: "ann" }, SCHEDULE_KEY),
      headers: { [PUBLISHED_BY]: "ann", [SEQUENCE_HEADER]: this.values.sequence },
    });
    this.values.schedule = id;
  }

  async #addJob(): Promise<void> {
    const { has = [], jobTopic } = this.#section;
    await using jobs = await awaitReady(this.bus.work(GROUP, ["mail.*", jobTopic ?? "fax"], { worker: "host-9" }));
    const topic = jobTopic ?? JOB_TOPIC;
    const { id } = await this.bus.publish(topic, SECRET, { headers: { [PUBLISHED_BY]: "ann" } });
    const lease = { id, topic, secret: "lease" };
    Object.assign(this.values, { id, job: formatLeaseToken(lease) });
    if (has.includes("job")) return;
    const job = await takeJob(jobs);
    if (has.includes("lease")) return await job.perform({ type: "lease", secret: lease.secret, leaseMs: 600_000 });
    await job.perform({ type: "log", text: "the output", skipped: 0 });
    await job.fail("the reason");
  }

  async #watchEvents(): Promise<void> {
    const events = this.use(await awaitReady(this.bus.subscribe(">")));
    let hasPublished = false;
    this.#hasPublished = async () => {
      await this.bus.publish("end", "");
      for (let event; (event = (await take(events, 1))[0]).topic !== "end";) {
        hasPublished ||= event.headers?.[PUBLISHED_BY] !== undefined || event.text() !== SECRET;
      }
      return hasPublished;
    };
  }

  /** Ends the preparation of a request, so that its changes do not count as effects. */
  async forgetEffects(): Promise<void> {
    this.#earlierFacts = await this.#listFacts();
  }

  /** Describes the changes of the bus, each in one word. */
  async listEffects(): Promise<string[]> {
    return [...(await this.#listFacts()).difference(this.#earlierFacts)];
  }

  async #listFacts(): Promise<Set<string>> {
    const { schedule, id } = this.values;
    const schedules = (await this.bus.later.list()).map(({ id }) => id);
    const facts = {
      published: await this.#hasPublished(),
      scheduled: schedules.some((other) => other !== schedule),
      unscheduled: !schedules.includes(schedule),
      ...id === undefined ? {} : await this.#describeGroup(id),
    };
    return new Set(Object.entries(facts).filter(([, isTrue]) => isTrue).map(([word]) => word));
  }

  async #describeGroup(id: string): Promise<Record<string, boolean>> {
    const group = (await this.bus.groups.list()).find(({ name }) => name === GROUP);
    if (group === undefined) return { deleted: true };
    const job = await this.bus.groups.job(GROUP, id);
    const [worker] = (await this.bus.groups.workers(GROUP)).filter(({ lease }) => lease !== undefined);
    return {
      [group.paused ? "paused" : "resumed"]: true,
      unfiltered: !group.filters.includes("mail.*"),
      widened: group.filters.includes("news"),
      [job?.state ?? "dropped"]: true,
      logged: job?.attempts.some(({ output }) => output !== "") ?? false,
      leased: Date.parse(worker?.lease?.expires ?? "") > Date.now() + 3_600_000,
    };
  }

  /** Waits until the server lists a client, which it does once the client waits for events. */
  async waitForReader(): Promise<void> {
    await spinUntil(() => this.disposed || listTraffic(this.bus).some(({ active }) => active.size > 0));
  }

  /** Waits until the server has found the permissions of the next token. */
  async waitForLogin(): Promise<void> {
    await new Promise<void>((resolve) => this.onLogin = resolve);
    await spinUntil(() => !hasWaitingTurns());
  }
}

/** Unlike `until`, this does not sleep, which would add up over all cells. */
async function spinUntil(check: () => boolean): Promise<void> {
  do await yieldToEventLoop(); while (!check());
}

function parseRows({ rows }: Section): { readonly request: string; readonly cells: readonly string[] }[] {
  return rows.trim().split("\n").map((line) => {
    const [request, ...cells] = line.split("|").map((text) => text.trim());
    assert.equal(cells.length, COLUMNS.length, line);
    return { request, cells };
  });
}

/** Returns the requests that have a cell in each column. */
export function listFullRows(sections: readonly Section[]): string[] {
  return sections.flatMap(parseRows).filter(({ cells }) => !cells.includes("-")).map(({ request }) => request);
}

/** Defines a test for each row. */
export function testTable(subject: string, serve: Serve, sections: readonly Section[]): void {
  for (const section of sections) {
    for (const { request, cells } of parseRows(section)) {
      Deno.test(`${subject} checks the token of ${request} ${section.name}`, async () => {
        const outcomes: Record<string, string> = {};
        for (const [index, column] of COLUMNS.entries()) {
          outcomes[column] = cells[index] === "-" ? "-" : await runCell(serve, section, request, column, cells[index]);
        }
        assert.deepEqual(outcomes, Object.fromEntries(COLUMNS.map((column, index) => [column, cells[index]])));
      });
    }
  }
}

async function runCell(serve: Serve, section: Section, row: string, column: Column, expected: string) {
  await using scene = new Scene(section, column);
  await scene.start(serve);
  const request = row.replace(/\{(\w+)\}/g, (placeholder, name) => scene.values[name] ?? placeholder);
  const { answer, text, isEarly } = await section.send(scene, request);
  const { secrets = SECRETS } = section;
  const isShown = secrets.some((secret) => text.includes(secret) && !request.includes(secret));
  let outcome = "";
  await until(`the effects in "${expected}" for the column "${column}"`, async () => {
    outcome = [answer, ...isShown ? ["shows"] : [], ...await scene.listEffects()].join(" ");
    return !isEarly || !expected.startsWith(`${outcome} `);
  });
  return outcome;
}
