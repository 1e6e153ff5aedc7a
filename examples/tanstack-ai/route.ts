/** The routes of /api/chat. POST starts a run or resumes it, and GET joins it after a reload. */
import { openBus } from "@ollie/ollie";
import { chat, chatParamsFromRequest, resumeServerSentEventsResponse, toServerSentEventsResponse } from "@tanstack/ai";
import { model, requireUser } from "./app.ts";
import { openRun } from "./durability.ts";

// Limit answers only by age, since a limit on their number or size can remove one that is still being written.
// If the bus is a hub, give the hub the rule: `--retention 'topic=run:*,older-than=1d'`.
const bus = await openBus("sqlite:../chats.db", { retention: { filter: "run:*", olderThanMs: 86_400_000 } });

export async function POST(request: Request) {
  const user = await requireUser(request);
  const { messages, threadId, runId } = await chatParamsFromRequest(request);
  const stream = chat({ adapter: model, messages, threadId, runId });
  return toServerSentEventsResponse(stream, { durability: { adapter: await openRun(bus, request, user) } });
}

export async function GET(request: Request) {
  const user = await requireUser(request);
  return resumeServerSentEventsResponse({ adapter: await openRun(bus, request, user) });
}
