/** Who may use each route of an ntfy server. `permission_table.ts` explains the columns and the cells. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { ALL_PERMISSIONS } from "../../../lib/servers/auth/access.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import {
  sendAndWait,
  sendDuringCall,
  sendDuringLogin,
  sendDuringRead,
  sendWithSlowBody,
} from "../auth/permission_requests.ts";
import { ANN, listFullRows, type Reply, type Scene, type Section, testTable } from "../auth/permission_table.ts";
import { RawWebSocket } from "../hub/raw_websocket.ts";
import { recordRoutes } from "../hub/routes/operations.ts";

/** Changes the token while a WebSocket waits for an event. */
async function sendUpgrade(scene: Scene, request: string): Promise<Reply> {
  const headers = { authorization: scene.token === undefined ? null : `Bearer ${scene.token}` };
  const socket = await RawWebSocket.connect(Number(new URL(scene.url).port), { path: request.split(" ")[1], headers })
    .catch((error: Error) => error);
  if (socket instanceof Error) return { answer: socket.message.split(" ")[1], text: socket.message };
  scene.use(socket);
  assert.equal(JSON.parse(await socket.text()).event, "open");
  await scene.interrupt();
  await scene.publishSecret();
  return { answer: "101", text: new TextDecoder().decode((await socket.frame())?.payload) };
}

// request | no token | other user | revoked | narrowed | right token
const SECTIONS: readonly Section[] = [{
  name: "during the login",
  send: sendDuringLogin,
  rows: `
    GET /v1/health                               | 200 | 200 | 200 | 200 | 200
    GET /{topic}?up=1                            | 200 | 200 | 200 | 200 | 200
    GET /v1/account                              | 401 | 200 | 401 | 200 | 200
    POST /v1/account/token authorization:Basic   | 403 | 200 | 401 | 200 | 200
    POST /v1/account/token                       | -   | -   | -   | -   | 403
    POST /v1/account/token?x authorization:Basic | -   | -   | -   | -   | 403
    GET /{topic}/auth                            | 401 | 403 | 401 | 403 | 200
    GET /chat,{topic}/auth                       | -   | 403 | -   | -   | 200
    GET /{topic}/publish                         | 401 | 403 | 401 | 403 | 200 published
    GET /{topic}/send                            | 401 | 403 | 401 | 403 | 200 published
    GET /{topic}/trigger                         | 401 | 403 | 401 | 403 | 200 published
    HEAD /{topic}/publish                        | -   | -   | -   | -   | 404`,
}, {
  name: "while the body arrives",
  send: sendWithSlowBody,
  has: ["schedule"],
  rows: `
    POST / < {"topic":"news"}     | 401 | 403 | 401 | 403 | 200 published
    PUT / < {"topic":"news"}      | 401 | 403 | 401 | 403 | 200 published
    POST /{topic}                 | 401 | 403 | 401 | 403 | 200 published
    PUT /{topic} delay:1h         | 401 | 403 | 401 | 403 | 200 scheduled
    POST /{topic}/{sequence}      | 401 | 403 | 401 | 403 | 200 published unscheduled
    PUT /{topic}/{sequence} in:1h | 401 | 403 | 401 | 403 | 200 scheduled unscheduled
    PUT /{topic}/{sequence}/clear | 401 | 403 | 401 | 403 | 200 published
    PUT /{topic}/{sequence}/read  | 401 | 403 | 401 | 403 | 200 published
    DELETE /{topic}/{sequence}    | 401 | 403 | 401 | 403 | 200 published unscheduled`,
}, {
  name: "for the author of a scheduled message",
  send: sendDuringLogin,
  bob: ANN,
  has: ["schedule"],
  rows: `
    DELETE /{topic}/{sequence}           | - | 200 published | - | - | -
    GET /{topic}/json?poll=1&scheduled=1 | - | 200           | - | - | 200 shows
    GET /chat/json?poll=1&scheduled=1    | - | -             | - | - | 200`,
}, {
  name: "for a private message that its filter matches",
  send: sendDuringLogin,
  topic: "direct:ann",
  bob: ALL_PERMISSIONS,
  has: ["event", "schedule"],
  rows: `GET />/json?poll=1&scheduled=1 | - | 200 | - | - | -`,
}, {
  name: "while the bus lists the scheduled messages",
  send: sendDuringCall(({ bus }) => bus.later, "list"),
  has: ["schedule"],
  rows: `GET /{topic}/json?poll=1&scheduled=1 | - | - | 200 | - | -`,
}, {
  name: "while the bus checks the start",
  send: sendDuringRead,
  has: ["event"],
  rows: `GET /chat,{topic}/json?poll=1 | 401 | 403 | 401 | 403 | 200 shows`,
}, {
  name: "while the stream waits",
  send: sendAndWait,
  rows: `
    GET /{topic}/json | 401 | 403 | 200 | 200 | 200 shows
    GET /{topic}/sse  | 401 | 403 | 200 | 200 | 200 shows
    GET /{topic}/raw  | 401 | 403 | 200 | 200 | 200 shows`,
}, {
  name: "while the WebSocket waits",
  send: sendUpgrade,
  rows: `GET /{topic}/ws | 401 | 403 | 101 | 101 | 101 shows`,
}];

testTable("an ntfy server", serveNtfy, SECTIONS);

Deno.test("the table of permissions has a full row for each route of an ntfy server", async () => {
  using recorded = recordRoutes();
  await using bus = new MemoryBus();
  await using _ = serveNtfy(bus, { port: 0 });
  const rows = listFullRows(SECTIONS).map((request) => /^\w+ [^ ?]+/.exec(request)?.[0]);
  assert.deepEqual(recorded.routes.filter((route) => !rows.includes(route)), []);
});
