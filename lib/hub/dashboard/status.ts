/// <reference lib="dom" />
/**
 * The state of the connection, and what the user has to know or do about it: a wait, a token, a gap.
 *
 * @module
 */
import { messageOf } from "../../internal/errors.ts";
import type { Connection, State } from "./connection.ts";
import { part, setText } from "./elements.ts";

const connection = part("connection", HTMLElement);
const stateText = part("connection-state", HTMLElement);
const waitText = part("connection-wait", HTMLElement);
const connectButton = part("connect-now", HTMLButtonElement);
const tokenForm = part("token-form", HTMLFormElement);
const tokenBox = part("token", HTMLInputElement);
const tokenReason = part("token-reason", HTMLElement);
const notice = part("notice", HTMLElement);
const noticeText = part("notice-text", HTMLElement);
const noticeButton = part("notice-close", HTMLButtonElement);

let counting: ReturnType<typeof setInterval> | undefined;

/** Makes the buttons and the form for a token work. */
export function startStatus(hub: Connection): void {
  connectButton.addEventListener("click", () => hub.connectNow());
  noticeButton.addEventListener("click", () => notice.hidden = true);
  tokenForm.addEventListener("submit", async (event) => {
    event.preventDefault();
    try {
      await hub.useToken(tokenBox.value.trim());
    } catch (error) {
      setText(tokenReason, messageOf(error));
    }
  });
}

/** Shows the state of the connection. */
export function showState(state: State): void {
  clearInterval(counting);
  setText(waitText, "");
  if (state.is === "waiting") showWait(state.until);
  // One of many attempts to reconnect is not worth a change.
  if (state.is === "connecting" && connection.dataset.state === "waiting") return;
  connection.dataset.state = state.is;
  connectButton.hidden = state.is !== "waiting";
  setText(stateText, WORDS[state.is]);
  if (state.is === "refused") showToken(state.hadToken);
  if (state.is === "connected") {
    tokenForm.hidden = true;
    tokenBox.value = "";
  }
}

const WORDS: Readonly<Record<State["is"], string>> = {
  connecting: "Connecting",
  joining: "Catching up",
  connected: "Connected",
  waiting: "Reconnecting",
  refused: "Token needed",
};

/** Shows a text until the user dismisses it. */
export function showNotice(text: string): void {
  setText(noticeText, text);
  notice.hidden = false;
}

/**
 * Counts the seconds down. Screen readers skip them, since they would read each one aloud.
 *
 * @param until a time in milliseconds since 1970
 */
function showWait(until: number): void {
  const count = () => {
    const seconds = Math.ceil((until - Date.now()) / 1000);
    setText(waitText, seconds > 1 ? `in ${seconds} s` : "");
  };
  count();
  counting = setInterval(count, 250);
}

function showToken(hadToken: boolean): void {
  const wasHidden = tokenForm.hidden;
  tokenForm.hidden = false;
  setText(tokenReason, hadToken ? "The hub does not take this token." : "This hub asks for a token.");
  if (wasHidden && document.activeElement === document.body) tokenBox.focus();
  else if (!wasHidden) tokenBox.select();
}
