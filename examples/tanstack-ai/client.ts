/** The client for a page. It reconnects by itself, and with `persistence` it joins an unfinished run after a reload. */
import { ChatClient, fetchServerSentEvents, localStoragePersistence } from "@tanstack/ai-client";

// After a laptop's sleep, a dead connection can still look open. So abort one that is silent for a minute.
const fetchClient: typeof fetch = async (url, init) => {
  const controller = new AbortController();
  init?.signal?.addEventListener("abort", () => controller.abort());
  const startTimer = () => setTimeout(() => controller.abort(new Error("the connection is silent")), 60_000);
  let timer = startTimer();
  const watchdog = new TransformStream({
    transform(bytes, stream) {
      clearTimeout(timer);
      timer = startTimer();
      stream.enqueue(bytes);
    },
  });
  const response = await fetch(url, { ...init, signal: controller.signal });
  return new Response(response.body?.pipeThrough(watchdog), response);
};

export const client = new ChatClient({
  connection: fetchServerSentEvents("/api/chat", { fetchClient }),
  threadId: "support",
  persistence: localStoragePersistence(),
  onMessagesChange: (messages) => console.log(messages),
  onError: (error) => console.error(error.message),
});
client.attach(); // To ask, call client.sendMessage("Hello").
