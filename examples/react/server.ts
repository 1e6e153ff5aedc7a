// Logs users in, and signs their tokens for the hub. Its argument is the file with the shared secret.
import { readFileSync } from "node:fs";
import { serve } from "@hono/node-server";
import { formatPermissions } from "@ollie/ollie/spoke";
import { Hono } from "hono";
import { getCookie, setCookie } from "hono/cookie";
import { sign } from "hono/jwt";

// A user who loses a room can use it until the token expires.
const TOKEN_SECONDS = 300;
const secret = readFileSync(process.argv[2], "utf8").trim();

// A real app keeps these in its database, with hashed passwords.
const users = [
  { name: "ann", password: "apple", rooms: ["garden", "hr"] },
  { name: "bob", password: "banana", rooms: ["garden"] },
];
const sessions = new Map<string, { name: string; rooms: string[] }>();

const app = new Hono();

app.post("/api/login", async (c) => {
  const form = await c.req.formData();
  const user = users.find(({ name, password }) => name === form.get("name") && password === form.get("password"));
  if (!user) return c.body(null, 401);
  const id = crypto.randomUUID();
  sessions.set(id, user);
  setCookie(c, "session", id, { path: "/api", httpOnly: true, sameSite: "Strict" });
  return c.body(null, 204);
});

// An app that has logins already needs only this route.
app.post("/api/session", async (c) => {
  const user = sessions.get(getCookie(c, "session") ?? "");
  if (!user) return c.body(null, 401);
  const topics = user.rooms.map((id) => ({ type: "chat", id }));
  const claims = {
    sub: user.name,
    aud: "chat",
    exp: Math.floor(Date.now() / 1000) + TOKEN_SECONDS,
    ollie: formatPermissions({ publish: topics, subscribe: topics }),
  };
  return c.json({ name: user.name, rooms: user.rooms, token: await sign(claims, secret, "HS256") });
});

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: 3000 });
