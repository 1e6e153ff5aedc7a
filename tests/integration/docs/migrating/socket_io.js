/** The rows of the guide's table for Socket.IO, with both libraries on one server. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Spoke } from "@ollie/ollie/spoke";
import { bus, sessions } from "./app.mjs";

// Only the test's project has these modules.
const { Server } = await import("socket.io");
const { io: connect } = await import("socket.io-client");
const { hub, logOut, setRooms } = await import("./login.mjs");

const server = createServer(hub.handleRequest).on("upgrade", hub.handleUpgrade).listen(0, "127.0.0.1");
const io = new Server(server);
await once(server, "listening");
const url = `http://127.0.0.1:${server.address().port}`;

/** Connects a user with both libraries. `served` is the server's end of `socket`. */
async function logIn(t, user, rooms = [], hasTokenFunction = true) {
  const token = crypto.randomUUID();
  sessions.set(token, user);
  await setRooms(user, rooms);
  const spoke = new Spoke(`${url}/bus/`, { token: hasTokenFunction ? () => token : token });
  const socket = connect(url, { forceNew: true });
  t.after(() => (socket.close(), spoke.close()));
  const [[served]] = await Promise.all([once(io.of("/"), "connection"), once(spoke, "__connected")]);
  return { token, spoke, socket, served };
}

async function subscribe(source, filter) {
  const events = source.subscribe(filter);
  await events.ready;
  return events;
}

const readNext = async (events) => (await events.next()).value.detail;

test("an event reaches a page, and one of a page names its user", async (t) => {
  const { spoke, socket, served } = await logIn(t, "ann", ["order"]);
  const received = Promise.all([once(socket, "news"), once(spoke, "news")]);
  await spoke.ready;
  io.emit("news", 1);
  await bus.publish("news", 1);
  const [[data], [{ detail }]] = await received;
  assert.deepEqual([data, detail], [1, 1]);

  const orders = await subscribe(bus, "chat:order");
  socket.emit("order", 2);
  assert.deepEqual(await once(served, "order"), [2]);
  await spoke.publish("chat:order", 2);
  const { value } = await orders.next();
  assert.deepEqual([value.detail, value.publisher], [2, "ann"]);
});

test("a room is granted and taken away, and the other subscriptions go on", async (t) => {
  const { spoke, socket, served } = await logIn(t, "ann");
  served.join("garden");
  io.to("garden").emit("chat", 1);
  served.leave("garden");
  io.to("garden").emit("chat", 2);
  assert.deepEqual(await once(socket, "chat"), [1]);

  const news = await subscribe(spoke, "news");
  await assert.rejects(subscribe(spoke, "chat:garden"), { code: "forbidden" });
  await setRooms("ann", ["garden"]);
  const room = await subscribe(spoke, "chat:garden");
  // The sender receives its own event.
  await spoke.publish("chat:garden", 1);
  assert.equal(await readNext(room), 1);
  await setRooms("ann", ["*"]);
  for (const topic of ["chat:garden", "news"]) await bus.publish(topic, 2);
  await assert.rejects(room.next(), { code: "forbidden" });
  assert.equal(await readNext(news), 2);
});

test("a client without a token function is disconnected if it loses a room that it is in", async (t) => {
  const { spoke } = await logIn(t, "ann", ["garden"], false);
  const room = await subscribe(spoke, "chat:garden");
  await Promise.all([once(spoke, "__disconnected"), setRooms("ann", [])]);
  await assert.rejects(room.next(), { code: "forbidden" });
});

test("a logout ends the connection, and the hub reports both ends", async (t) => {
  const log = t.mock.method(console, "log");
  const { token, spoke, socket, served } = await logIn(t, "cy", [], false);
  await Promise.all([once(socket, "disconnect"), served.disconnect()]);
  const news = await subscribe(spoke, "news");
  await logOut("cy", token);
  await bus.publish("news", 1);
  await assert.rejects(news.next(), { code: "forbidden" });
  const lines = log.mock.calls.map((call) => call.arguments[0]).filter((line) => line.startsWith("cy"));
  assert.deepEqual(lines, ["cy has connected", "cy has disconnected"]);
});

test("emitWithAck and request return an answer", async (t) => {
  const { spoke, socket, served } = await logIn(t, "ann", ["quote"]);
  served.on("quote", (cents, answer) => answer(2 * cents));
  await bus.work("quotes", "chat:quote", ({ detail }) => 2 * detail, { reply: true }).ready;
  assert.deepEqual([await socket.emitWithAck("quote", 21), (await spoke.request("chat:quote", 21)).detail], [42, 42]);
});

test("fetchSockets and presence list the members of a room", async (t) => {
  let room;
  for (const user of ["ann", "bob"]) {
    const { spoke, served } = await logIn(t, user, ["hall"]);
    served.join("hall");
    room = spoke.presence("chat:hall");
    await room.ready;
  }
  assert.equal((await io.in("hall").fetchSockets()).length, 2);
  assert.deepEqual(room.members.map(({ name }) => name).sort(), ["ann", "bob"]);
});

test("a direct message reaches only its user", async (t) => {
  const [ann, bob] = [await logIn(t, "ann"), await logIn(t, "bob")];
  await assert.rejects(subscribe(bob.spoke, "direct:ann"), { code: "forbidden" });
  const messages = await subscribe(ann.spoke, "direct:ann");
  await bob.spoke.publish("direct:ann", "hello");
  assert.equal(await readNext(messages), "hello");
});

test("a client receives the events that it has missed without a connection", async (t) => {
  const upgraded = new Promise((resolve) => {
    server.on("upgrade", (request, socket) => request.url.startsWith("/bus") && resolve(socket));
  });
  const { spoke } = await logIn(t, "ann");
  const news = await subscribe(spoke, "news");
  (await upgraded).destroy();
  await bus.publish("news", "missed");
  assert.equal(await readNext(news), "missed");
});
