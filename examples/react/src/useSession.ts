// Keeps the session of the user, and the one Spoke of this tab.
import { Spoke } from "@ollie/ollie/spoke";
import { use, useEffect, useState } from "react";

export type Message = { text: string };
export type ChatSpoke = Spoke<{ chat: [room: string, message: Message] }>;

async function fetchSession(): Promise<{ name: string; rooms: string[]; token: string } | null> {
  const response = await fetch("/api/session", { method: "POST" });
  if (response.status === 401) return null;
  if (!response.ok) throw new Error(`cannot get the session: status ${response.status}`);
  return await response.json();
}

const initialSession = fetchSession();

export function useSession() {
  const [session, setSession] = useState(use(initialSession));
  const [spoke, setSpoke] = useState<ChatSpoke>();

  useEffect(() => {
    if (!session?.name) return;
    const spoke: ChatSpoke = new Spoke("/hub/", {
      // Runs before each connection, and before each token expires. After an error, the Spoke retries.
      // `null` means that the user has logged out.
      async token() {
        const renewed = await fetchSession();
        setSession(renewed);
        return renewed?.token ?? null;
      },
    });
    spoke.addEventListener("__connected", () => setSpoke(spoke));
    return () => {
      spoke.close();
      setSpoke(undefined);
    };
  }, [session?.name]);

  async function logIn(form: FormData) {
    const { ok } = await fetch("/api/login", { method: "POST", body: form });
    if (ok) setSession(await fetchSession());
    return ok;
  }

  return { session, spoke, logIn };
}
