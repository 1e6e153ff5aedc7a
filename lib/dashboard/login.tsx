/// <reference lib="dom" />
/**
 * Logging in and out. Each loads the page again, in all tabs, so that none holds the events of the earlier user.
 *
 * @module
 */
import { signal } from "@preact/signals";
import { useLayoutEffect, useRef } from "preact/hooks";
import { parseHubAddress } from "../backends/hub/address.ts";
import { checkStatus, resolveHubPath } from "../backends/hub/http_request.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { errorMessage, tryOrUndefined } from "../platform/runtime/errors.ts";
import { ANONYMOUS } from "../protocols/credentials.ts";
import { HUB_ADDRESS, isUnanswered, requestHub } from "./connection.ts";
import { connection, isRefused } from "./state.ts";
import { Action, ActionButton, Outcome, useAction } from "./widgets/action.tsx";
import { Button, NO_AUTOCORRECT } from "./widgets/controls.tsx";

const INVALID_TOKEN = "Authentication failed: the token is invalid, expired or revoked.";

/** Whether an anonymous user has asked for the form. */
const wantsLogin = signal(false);

const logout = new Action();

/** The tabs that share the cookie. */
const otherTabs = new BroadcastChannel(resolveHubPath(HUB_ADDRESS, "login").href);
otherTabs.onmessage = connection.reload;
// The browser has kept the page for its Back button, and on a hub with tokens, the user may have changed meanwhile.
addEventListener("pageshow", ({ persisted }) => persisted && connection.access.value?.name && connection.reload());

/** Reloads all tabs. The promise stays pending, so that the user cannot act twice meanwhile. */
function reloadTabs(): Promise<never> {
  otherTabs.postMessage(null);
  connection.reload();
  return new Promise(() => {});
}

/** Has the hub put a token into a cookie, which the browser keeps until it is closed. */
async function logIn(typed: string): Promise<never> {
  const token = typed.trim().replace(/^(authorization:\s*)?bearer\s+/i, "");
  if (token === "") throw new BusError("invalid", "enter your token");
  const address = tryOrUndefined(() => parseHubAddress(HUB_ADDRESS.url, token));
  const response = address && await requestHub(address, "POST", "login", undefined);
  if (response === undefined || response.status === 401) throw new BusError("forbidden", INVALID_TOKEN);
  checkStatus(response);
  return await reloadTabs();
}

async function logOut(): Promise<never> {
  try {
    checkStatus(await requestHub(HUB_ADDRESS, "DELETE", "login", undefined));
  } catch (error) {
    const reason = isUnanswered(error) ? "the hub does not answer" : errorMessage(error);
    throw new BusError("failed", `cannot log out: ${reason}. You are still logged in; try again`);
  }
  return await reloadTabs();
}

/** The name of the user, and a button to log in or out. A hub without tokens has no users. */
export function User() {
  const name = connection.access.value?.name;
  if (name === undefined || isRefused.value) return null;
  return (
    <span class="user">
      <span id="user" class="cut" title={`Logged in as ${name}`}>{name}</span>
      {name === ANONYMOUS
        ? <Button aria-expanded={wantsLogin.value} onClick={() => wantsLogin.value = !wantsLogin.value}>Log in</Button>
        : <ActionButton id="log-out" action={logout} task={{ goal: "log out", run: logOut }}>Log out</ActionButton>}
    </span>
  );
}

/** The form for a token if the user needs or wants it, and else the error of a logout. */
export function Login() {
  if (isRefused.value || wantsLogin.value) return <TokenForm />;
  return logout.outcome.value && <Outcome id="logout-outcome" class="banner" action={logout} />;
}

function TokenForm() {
  const action = useAction();
  const inputRef = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => inputRef.current?.focus(), []);
  const submit = async (event: Event) => {
    event.preventDefault();
    const input = inputRef.current;
    const token = input?.value ?? "";
    await action.run({ goal: "log in", run: () => logIn(token) });
    // The next key would replace what the user has typed meanwhile.
    if (input?.value === token) input.select();
  };
  const wasLoggedIn = (connection.access.value?.name ?? ANONYMOUS) !== ANONYMOUS;
  const reason = wasLoggedIn ? INVALID_TOKEN : "This hub requires authentication. Enter your token.";
  return (
    <form id="token-form" class="banner" onSubmit={submit}>
      <label for="token">Token</label>
      <input id="token" ref={inputRef} type="password" aria-describedby="token-reason" {...NO_AUTOCORRECT} />
      <button type="submit">Log in</button>
      <Outcome id="token-reason" action={action}>{isRefused.value && <span class="bad">{reason}</span>}</Outcome>
    </form>
  );
}
