// Shows the login form or the chat.
import { type UIEvent, useState } from "react";
import { useRoom } from "./useRoom.ts";
import { type ChatSpoke, useSession } from "./useSession.ts";

export default function App() {
  const { session, spoke, logIn } = useSession();
  const [refused, setRefused] = useState(false);
  if (session?.rooms.length === 0) return <p>No rooms</p>;
  if (session) return spoke ? <Chat spoke={spoke} rooms={session.rooms} /> : <p>Connecting…</p>;
  return (
    <form action={async (form) => setRefused(!await logIn(form))}>
      <input name="name" aria-label="Name" placeholder="Name" required />
      <input name="password" aria-label="Password" placeholder="Password" type="password" required />
      <button type="submit">Log in</button>
      {refused && <p role="alert">Wrong name or password</p>}
    </form>
  );
}

function Chat({ spoke, rooms }: { spoke: ChatSpoke; rooms: string[] }) {
  const [chosen, setChosen] = useState(rooms[0]);
  const room = rooms.includes(chosen) ? chosen : rooms[0];
  return (
    <main>
      <select aria-label="Room" value={room} onChange={(event) => setChosen(event.target.value)}>
        {rooms.map((name) => <option key={name}>{name}</option>)}
      </select>
      <Room key={room} spoke={spoke} room={room} />
    </main>
  );
}

function Room({ spoke, room }: { spoke: ChatSpoke; room: string }) {
  const { messages, members, error, send, loadOlder } = useRoom(spoke, room);

  // A reversed column starts at its bottom, and `scrollTop` is negative above that.
  function onScroll({ currentTarget: log }: UIEvent) {
    if (log.scrollHeight + log.scrollTop - log.clientHeight < 50) loadOlder();
  }

  return (
    <>
      <p>Online: {members.map(({ name }) => name).sort().join(", ")}</p>
      <div role="log" onScroll={onScroll}>
        <div>
          {/* The hub does not check payloads, so the page checks `text`. */}
          {messages.map(({ id, publisher, detail }) => (
            <p key={id}>{publisher}: {typeof detail?.text === "string" && detail.text}</p>
          ))}
        </div>
      </div>
      <form action={(form) => send(String(form.get("text")))}>
        <input name="text" aria-label="Message" autoComplete="off" required />
        <button type="submit">Send</button>
      </form>
      {error && <p role="alert">{error.message}</p>}
    </>
  );
}
