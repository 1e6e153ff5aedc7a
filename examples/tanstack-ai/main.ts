/** Serves the routes, asks the model, and then joins the same run, as a reloaded page does. */
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { serve } from "@hono/node-server";
import type { StreamChunk } from "@tanstack/ai";
import { fetchServerSentEvents } from "@tanstack/ai-client";
import { Hono } from "hono";
import { GET, POST } from "./route.ts";

async function readText(chunks: AsyncIterable<StreamChunk>): Promise<string> {
  let text = "";
  for await (const chunk of chunks) if (chunk.type === "TEXT_MESSAGE_CONTENT") text += chunk.delta;
  return text;
}

const app = new Hono().post("/api/chat", (c) => POST(c.req.raw)).get("/api/chat", (c) => GET(c.req.raw));
const server = serve({ fetch: app.fetch, hostname: "127.0.0.1", port: 0 });
await once(server, "listening");

const connection = fetchServerSentEvents(`http://127.0.0.1:${(server.address() as AddressInfo).port}/api/chat`);
const run = { threadId: "support", runId: crypto.randomUUID() };
const answer = connection.connect([{ role: "user", content: "What is Ollie?" }], {}, undefined, run);
console.log(`from the model: ${await readText(answer)}`);
console.log(`from the bus: ${await readText(connection.joinRun(run.runId))}`);
process.exit();
