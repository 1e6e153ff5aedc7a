// Follows the messages and members of a room. Each effect passes a signal to the Spoke, and aborts it to clean up.
import type { BusEvent, PresenceMember } from "@ollie/ollie/spoke";
import { useEffect, useMemo, useState } from "react";
import type { ChatSpoke, Message } from "./useSession.ts";

export function useRoom(spoke: ChatSpoke, room: string) {
  const topic = useMemo(() => ({ type: "chat", id: room }) as const, [room]);
  const [messages, setMessages] = useState<BusEvent<Message>[]>([]);
  const [members, setMembers] = useState<readonly PresenceMember[]>([]);
  const [before, setBefore] = useState<BusEvent<Message>>();
  const [error, setError] = useState<Error>();

  // Who is online; the last 30 messages, then each new one.
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const presence = spoke.presence(topic, { signal });
    presence.addEventListener("change", () => setMembers(presence.members));
    async function receive() {
      for await (const message of spoke.subscribe(topic, { from: { last: 30 }, signal })) {
        setMessages((shown) => [...shown, message]);
      }
    }
    receive().catch(setError);
    return () => {
      controller.abort();
      setMessages([]);
      setBefore(undefined);
    };
  }, [spoke, topic]);

  // A page of older messages.
  useEffect(() => {
    if (!before) return;
    const controller = new AbortController();
    const { signal } = controller;
    spoke.history(topic, { before, limit: 30, signal }).then(
      ({ events }) => setMessages((shown) => [...events, ...shown]),
      (error) => signal.aborted || setError(error),
    );
    return () => controller.abort();
  }, [spoke, topic, before]);

  function send(text: string) {
    spoke.publish(topic, { text }).catch(setError);
  }

  return { messages, members, error, send, loadOlder: () => setBefore(messages[0]) };
}
