/**
 * Who may send each message on a WebSocket of a hub. `permission_table.ts` explains the columns and the cells.
 *
 * The token changes on the open connection, before the message. An answer is the status of a refused handshake, the
 * code of a close frame or of an error, the type of a message, or `none`.
 */
import assert from "node:assert/strict";
import { listClientMessageTypes } from "../../../../lib/protocols/hub/message.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import {
  GROUP,
  listFullRows,
  ONLY_GROUP,
  ONLY_TOPICS,
  type Reply,
  type Scene,
  SECRET,
  type Section,
  testTable,
} from "../../auth/permission_table.ts";
import { type Heard, OPCODE, RawWebSocket } from "../raw_websocket.ts";

/** The messages that a hub answers only if it refuses them. */
const UNANSWERED = ["__subscribe", "__unsubscribe", "__unread", "__exit"];

/** The messages that come before or beside an answer. */
const INTERIM = ["__position", "__live", "__working", "news"];

function connect(scene: Scene, token: string | undefined): Promise<RawWebSocket> {
  const headers = { authorization: token === undefined ? null : `Bearer ${token}` };
  return RawWebSocket.connect(Number(new URL(scene.url).port), { headers }).then((socket) => scene.use(socket));
}

/** Returns the next message. A close frame becomes one whose type is its code. */
async function receive(socket: RawWebSocket): Promise<Heard> {
  const { opcode, payload } = await socket.frame() ?? assert.fail("the connection has ended without a close frame");
  if (opcode === OPCODE.close) return { type: `${payload[0] << 8 | payload[1]}`, isLast: true };
  return opcode === OPCODE.text ? JSON.parse(new TextDecoder().decode(payload)) : await receive(socket);
}

/**
 * Returns a function that sends a type and its payload, and then publishes an event on Ann's topic.
 *
 * @param prepare uses a connection of Ann's first, and returns further fields of the payload
 */
function sendAfter(prepare?: (socket: RawWebSocket) => Promise<object | void>): Section["send"] {
  return async (scene, request): Promise<Reply> => {
    const socket = await connect(scene, scene.token).catch((error: Error) => error);
    if (socket instanceof Error) return { answer: socket.message.split(" ")[1], text: socket.message };
    const lastTopic = `direct:${scene.token}`;
    await socket.subscribe(lastTopic);
    const fields = await prepare?.(scene.token === "ann" ? socket : await connect(scene, "ann"));
    await scene.forgetEffects();
    await scene.interrupt();

    const [type, json = "{}"] = request.split(" ");
    const message = { type, payload: { ...JSON.parse(json), ...fields }, ref: 1 };
    const isUnanswered = UNANSWERED.includes(type);
    await socket.say(message, ...isUnanswered ? [{ type: "__ping", payload: {} }] : []);
    const heard: Heard[] = [];
    const hearUntil = async (isWanted: (type: string) => boolean) => {
      do heard.unshift(await receive(socket)); while (!heard[0].isLast && !isWanted(heard[0].type));
      return heard[0];
    };
    const answer = await hearUntil((type) => !INTERIM.includes(type));
    if (!answer.isLast) {
      await scene.publishSecret();
      await scene.bus.publish(lastTopic, SECRET);
      await hearUntil((type) => type.startsWith("direct"));
      heard.shift();
    }
    const word = answer.type === "__error" ? answer.payload.code : answer.type;
    return { answer: isUnanswered && word === "__pong" ? "none" : word, text: JSON.stringify(heard), isEarly: true };
  };
}

async function takeJob(socket: RawWebSocket): Promise<{ job: string }> {
  await socket.say({ type: "__work", payload: { group: GROUP, topic: "mail.*" } });
  const { job } = (await socket.hear()).payload;
  // Otherwise the hub would send a released job again.
  await socket.say({ type: "__work", payload: { group: GROUP, jobs: 0 } });
  await socket.settled();
  return { job };
}

// type and payload | no token | other user | revoked | narrowed | right token
const SECTIONS: readonly Section[] = [{
  name: "on an idle connection",
  send: sendAfter(),
  rows: `
    news                           | 401 | forbidden  | 4401 | forbidden       | __published published
    __subscribe {"topic":"news"}   | 401 | forbidden  | 4401 | forbidden       | none shows
    __enter {"topic":"news"}       | 401 | forbidden  | 4401 | forbidden       | __presence
    __exit {"topic":"news"}        | 401 | none       | 4401 | none            | none
    __authenticate {"token":"ann"} | 401 | 4409       | 4401 | __authenticated | __authenticated
    __identify                     | 401 | __identity | 4401 | __identity      | __identity
    __inbox                        | 401 | __inbox    | 4401 | __inbox shows   | __inbox shows
    __ping                         | 401 | __pong     | 4401 | __pong          | __pong`,
}, {
  name: "for a stored event",
  send: sendAfter(),
  has: ["event"],
  rows: `__history {"topic":"news"} | 401 | forbidden | 4401 | forbidden | __page shows`,
}, {
  name: "while Ann has a subscription",
  send: sendAfter((socket) => socket.subscribe("news")),
  rows: `
    __unsubscribe {"topic":"news"} | 401 | none | 4401 | 4401 | none
    __unread                       | 401 | none | 4401 | 4401 | none shows`,
}, {
  name: "for the group",
  send: sendAfter(),
  bob: ONLY_TOPICS,
  has: ["job"],
  rows: `__work {"group":"{group}","topic":"mail.*"} | 401 | forbidden | 4401 | forbidden | __job shows running`,
}, {
  name: "for the topic of a job",
  send: sendAfter(),
  bob: ONLY_GROUP,
  has: ["job"],
  rows: `
    __work {"group":"{group}","topic":"mail.*"} | - | forbidden | - | - | -
    __work {"group":"{group}"}                  | - | forbidden | - | - | -`,
}, {
  name: "while Ann has a job",
  send: sendAfter(takeJob),
  bob: ONLY_TOPICS,
  has: ["job"],
  rows: `
    __leave {"group":"{group}"}         | 401 | __left   | 4401 waiting | 4401 waiting | __left waiting
    __done                              | 401 | conflict | 4401 waiting | 4401 waiting | __answered done
    __retry {"delay":"1h"}              | 401 | conflict | 4401 waiting | 4401 waiting | __answered retrying
    __fail                              | 401 | conflict | 4401 waiting | 4401 waiting | __answered dead
    __release                           | 401 | conflict | 4401 waiting | 4401 waiting | __answered waiting
    __abandon                           | 401 | conflict | 4401 waiting | 4401 waiting | __answered retrying
    __extend                            | 401 | conflict | 4401 waiting | 4401 waiting | __answered
    __log {"text":"x"}                  | 401 | conflict | 4401 waiting | 4401 waiting | __answered logged
    __lease {"lease":"2h","secret":"x"} | 401 | conflict | 4401 waiting | 4401 waiting | __answered leased`,
}];

testTable("a WebSocket of a hub", serveHub, SECTIONS);

Deno.test("the table of permissions has a full row for each control message", () => {
  const rows = listFullRows(SECTIONS).map((request) => request.split(" ")[0]);
  assert.deepEqual(listClientMessageTypes().filter((type) => !rows.includes(type)), []);
});
