/** The operations that users repeat, each through the interfaces that have it. */
import assert from "node:assert/strict";
import type { RawBus, RawSubscribeOptions } from "../../../lib/backends/mod.ts";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { PAGE } from "./buses.ts";
import type { Clients } from "./clients.ts";

type Interface = "HTTP" | "WebSocket" | "9P" | "MQTT" | "ntfy";

/** Runs an operation once. A read checks its result, since an empty one would be cheap. */
export type Call = (clients: Clients) => Promise<unknown>;

const utf8 = new TextEncoder();

/** The operations. Those that write come last, so that the others all read the same bus. */
export const OPERATIONS: Readonly<Record<string, Partial<Record<Interface, Call>>>> = {
  "the last event of a topic": {
    HTTP: async ({ http }) => assert.equal((await http("GET", "/last/color")).text, "red"),
    WebSocket: ({ socket }) => replay(socket, "color", "latest", 1),
    async "9P"({ files }) {
      await using file = await files.open("topics/color", "read");
      assert.deepEqual(await file.read(), utf8.encode("red"));
    },
    async MQTT({ mqtt }) {
      await Promise.all([new Promise((resolve) => mqtt.once("message", resolve)), mqtt.subscribeAsync("color")]);
      await mqtt.unsubscribeAsync("color");
    },
    ntfy: ({ ntfy }) => expectLines(ntfy("GET", "/color/json?poll=1&since=latest"), 1),
  },
  "the last events of a quiet filter": {
    HTTP: ({ http }) => expectLines(http("GET", `/sub/quiet.*?format=ndjson&until=now&replay=${PAGE}`), PAGE),
    WebSocket: ({ socket }) => replay(socket, "quiet.*", { last: PAGE }, PAGE),
    "9P": ({ ninep }) => replay(ninep, "quiet.*", { last: PAGE }, PAGE),
  },
  "a page of history": {
    async HTTP({ http }) {
      assert.equal(JSON.parse((await http("GET", `/history/quiet.*?limit=${PAGE}`)).text).events.length, PAGE);
    },
  },
  "a topic since a time": {
    HTTP: ({ http, since }) => expectLines(http("GET", `/sub/recent?format=ndjson&until=now&since=${since}`), PAGE),
    WebSocket: ({ socket, since }) => replay(socket, "recent", { since }, PAGE),
    "9P": ({ ninep, since }) => replay(ninep, "recent", { since }, PAGE),
    ntfy: ({ ntfy }) => expectLines(ntfy("GET", "/recent/json?poll=1&since=1h"), PAGE),
  },
  "all events since a time": {
    HTTP: ({ http, since }) => expectLines(http("GET", `/sub/>?format=ndjson&until=now&since=${since}`), PAGE),
    WebSocket: ({ socket, since }) => replay(socket, ">", { since }, PAGE),
  },
  "subscribe and unsubscribe": {
    WebSocket: ({ socket }) => subscribeBriefly(socket),
    "9P": ({ ninep }) => subscribeBriefly(ninep),
    MQTT: ({ mqtt }) => mqtt.subscribeAsync("absent").then(() => mqtt.unsubscribeAsync("absent")),
  },
  "list the groups": { HTTP: ({ http }) => expectItems(http("GET", "/work"), 1) },
  "the oldest jobs": { HTTP: ({ http }) => expectItems(http("GET", "/work/backlog?limit=20"), 20) },
  "the newest jobs, with previews": {
    HTTP: ({ http }) => expectItems(http("GET", "/work/backlog?limit=20&order=newest&search="), 20),
  },
  "look up a job": { HTTP: ({ http, jobId }) => http("GET", `/work/backlog/job?id=${encodeURIComponent(jobId)}`) },
  "a page of schedules": {
    HTTP: async ({ http }) =>
      assert.equal(JSON.parse((await http("GET", "/later/page?limit=20")).text).events.length, 20),
  },
  "the metrics": { HTTP: ({ http }) => http("GET", "/metrics") },
  "take and finish a job": {
    async HTTP({ http }) {
      const { headers } = await http("POST", "/work/http?filter=job:*");
      await http("DELETE", `/work/http/${headers.get("ollie-job")}`);
    },
    async WebSocket({ socket, keep }) {
      const jobs = await keep("jobs", () => Promise.resolve(socket.work("socket", "job:*")));
      await ((await jobs.next()).value ?? assert.fail()).ack();
    },
    async "9P"({ files, keep }) {
      const file = await keep("work file", async () => {
        const file = await files.open("work/ninep", "readwrite");
        await file.write(utf8.encode("job:*"));
        return file;
      });
      await file.read();
      await file.write(utf8.encode("done"));
    },
  },
  "publish": {
    HTTP: ({ http }) => http("POST", "/pub/news", { body: "hello" }),
    WebSocket: ({ socket }) => socket.publish("news", "hello"),
    "9P": ({ ninep }) => ninep.publish("news", "hello"),
    MQTT: ({ mqtt }) => mqtt.publishAsync("news", "hello", { qos: 1 }),
    ntfy: ({ ntfy }) => ntfy("POST", "/news", { body: "hello" }),
  },
  "replace a delayed event": {
    HTTP: ({ http }) => http("POST", "/pub/alarm.http?due=1h", { headers: { "idempotency-key": "dog" } }),
    WebSocket: ({ socket }) => postponeAlarm(socket, "alarm.socket"),
    "9P": ({ ninep }) => postponeAlarm(ninep, "alarm.ninep"),
    ntfy: ({ ntfy }) => ntfy("POST", "/alarm/dog", { body: "silent", headers: { delay: "1h" } }),
  },
};

async function replay(bus: RawBus, filter: string, from: RawSubscribeOptions["from"], count: number): Promise<void> {
  assert.equal((await Array.fromAsync(bus.subscribe(filter, { from, until: "now" }))).length, count);
}

async function subscribeBriefly(bus: RawBus): Promise<void> {
  await using subscription = bus.subscribe("absent");
  await subscription.ready;
}

function postponeAlarm(bus: RawBus, topic: string): Promise<unknown> {
  return bus.publish(topic, "silent", { key: "dog", due: formatEpochMs(Date.now() + 3_600_000) });
}

async function expectLines(answer: Promise<{ text: string }>, count: number): Promise<void> {
  assert.equal((await answer).text.split("\n").filter((line) => line.includes('"topic"')).length, count);
}

async function expectItems(answer: Promise<{ text: string }>, count: number): Promise<void> {
  assert.equal(JSON.parse((await answer).text).length, count);
}
