/// <reference lib="dom" />
/**
 * The state of the connection, and what the user has to know or do about it: a wait, a token, a gap.
 *
 * @module
 */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { errorMessage } from "../platform/runtime/errors.ts";
import type { ConnectionState } from "./connection.ts";
import { connection, currentTime, notice, status } from "./state.ts";
import { Button, NO_AUTOCORRECT } from "./widgets/controls.tsx";

const STATE_LABELS: Readonly<Record<ConnectionState["is"], string>> = {
  connecting: "Connecting",
  joining: "Catching up",
  connected: "Connected",
  waiting: "Reconnecting",
  refused: "Token needed",
};

/** The state of the connection. Screen readers skip the countdown, since they would read each second aloud. */
export function Status() {
  const state = status.value;
  const seconds = state.is === "waiting" ? Math.round((state.until - currentTime.value.getTime()) / 1000) : 0;
  return (
    <p id="connection" data-state={state.is}>
      <span id="connection-state" role="status">{STATE_LABELS[state.is]}</span>
      <span id="connection-wait" class="note" aria-hidden="true">{seconds > 1 && `in ${seconds} s`}</span>
      {state.is === "waiting" && <Button onClick={() => connection.connectNow()}>Connect now</Button>}
    </p>
  );
}

/** The form for a token. It is shown from a refusal until the page is connected. */
export function Login() {
  const state = status.value;
  const [reason, setReason] = useState("");
  const inputRef = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    if (state.is === "connected") setReason("");
    if (state.is !== "refused") return;
    setReason(
      state.hadToken
        ? "Authentication failed: the token is invalid, expired or revoked."
        : "This hub requires authentication. Enter your token.",
    );
    inputRef.current?.select();
  }, [state]);
  useLayoutEffect(() => {
    if (document.activeElement === document.body) inputRef.current?.focus();
  }, [reason]);
  const submit = (event: Event) => {
    event.preventDefault();
    connection.logIn(inputRef.current?.value.trim() ?? "").catch((error) => setReason(errorMessage(error)));
  };
  if (reason === "") return null;
  return (
    <form id="token-form" class="banner" onSubmit={submit}>
      <label for="token">Token</label>
      <input id="token" ref={inputRef} type="password" aria-describedby="token-reason" {...NO_AUTOCORRECT} />
      <button type="submit">Connect</button>
      <span id="token-reason" class="bad" role="status">{reason}</span>
    </form>
  );
}

/** A banner for an outage. The hub gives the reason in `/access`, or when it closes the page's connection. */
export function Outage({ reported }: { reported: string | undefined }) {
  const state = status.value;
  const outage = state.is === "waiting" ? state.outage : reported;
  if (!outage) return null;
  return <div id="outage" class="banner bad" role="alert">{outage[0].toUpperCase() + outage.slice(1)}.</div>;
}

/** The last notice, until the user dismisses it. */
export function Notice() {
  return (
    <div id="notice" class="banner" role="status" hidden={notice.value === ""}>
      <span id="notice-text">{notice.value}</span>
      <Button onClick={() => notice.value = ""}>Dismiss</Button>
    </div>
  );
}
