/** A `StreamDurability` adapter that stores each answer of the model, a run, as the events of one topic. */
import type { Bus, BusEvent } from "@ollie/ollie";
import { resolveResumeRunId, type StreamChunk, type StreamDurability } from "@tanstack/ai";

const FROM_START = "-1";

/** If a model or a tool can be silent for longer, raise this and the minute in client.ts. */
const MAX_SILENCE_MS = 300_000;

/** Opens the run that a request names. The client chooses the run's id, so the topic includes the logged-in `user`. */
export async function openRun(bus: Bus, request: Request, user: string): Promise<StreamDurability> {
  const runId = resolveResumeRunId(request) ?? "";
  if (!/^[\w-]{1,64}$/.test(runId)) throw new Error("invalid run id");
  // The run's topic has the events "begin", one for each chunk, and "end".
  const name = { type: "run", id: `${user}.${runId}` };

  let resumeOffset = request.headers.get("Last-Event-ID") ?? new URL(request.url).searchParams.get("offset");
  if (request.method === "POST" && resumeOffset === null) {
    // A repeated POST must not call the model again. The key decides between two that come at once.
    const isRepeat = (await readStored()).length > 0 || (await bus.publish(name, "begin", { key: "begin" })).duplicate;
    if (isRepeat) resumeOffset = FROM_START;
  }

  async function readStored() {
    const events = await Array.fromAsync(bus.subscribe(name, { from: "start", until: "now", onGap: throwExpired }));
    return events[0]?.detail === "begin" ? events : []; // Retention removes the beginning first.
  }

  async function* read(offset: string, signal?: AbortSignal) {
    const stored = await readStored();
    const index = offset === FROM_START ? 0 : stored.findIndex(({ id }) => id === offset);
    let last = stored.at(-1);
    if (last === undefined || index < 0) throwExpired();
    yield* toEntries(stored.slice(index + 1));

    // Follow the run live. Each subscription has a deadline, in case the writer has died.
    while (last.detail !== "end") {
      const after: string = last.id;
      const before = new Date(Date.parse(last.time) + MAX_SILENCE_MS).toISOString();
      for await (last of bus.subscribe(name, { from: { after }, until: { before }, onGap: throwExpired, signal })) {
        if (last.detail === "end") return;
        yield* toEntries([last]);
      }
      if (signal?.aborted) return;
      if (last.id === after) throw new Error("cannot resume the answer: its writer has stopped; ask again");
    }
  }

  return {
    resumeFrom: () => resumeOffset,
    append: (chunks) => Promise.all(chunks.map(async (chunk) => (await bus.publish(name, chunk)).id)),
    close: async () => void await bus.publish(name, "end"),
    snapshot: async () => toEntries(await readStored()),
    read,
  };
}

function toEntries(events: BusEvent[]) {
  return events
    .filter(({ detail }) => detail !== "begin" && detail !== "end")
    .map(({ id, detail }) => ({ offset: id, chunk: detail as StreamChunk }));
}

function throwExpired(): never {
  throw new Error("cannot resume the answer: it is unknown or has expired; ask again");
}
