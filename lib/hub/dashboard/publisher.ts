/// <reference lib="dom" />
/**
 * The form that publishes an event and shows the outcome.
 *
 * @module
 */
import { payloadOfJson } from "../../bus/event/readable_payload.ts";
import { exactJson } from "../../internal/text/json.ts";
import { millisecondsOf } from "../../bus/event/time.ts";
import { messageOf } from "../../internal/errors.ts";
import type { Connection } from "./connection.ts";
import { part, setText } from "./elements.ts";
import { clockText } from "./words.ts";

const form = part("publish", HTMLFormElement);
const topicBox = part("publish-topic", HTMLInputElement);
const payloadBox = part("publish-payload", HTMLTextAreaElement);
const button = part("publish-button", HTMLButtonElement);
const outcome = part("publish-outcome", HTMLOutputElement);

/** Makes the form work. */
export function startPublisher(connection: Connection): void {
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    publish(connection);
  });
  payloadBox.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) form.requestSubmit();
  });
}

/**
 * Marks the button as usable or not. It can have the focus either way, and a click on it reports why nothing happens.
 */
export function enablePublisher(isConnected: boolean): void {
  button.setAttribute("aria-disabled", String(!isConnected));
}

async function publish(connection: Connection): Promise<void> {
  report("Publishing…", "busy");
  try {
    const { time } = await connection.publish(topicBox.value.trim(), payload());
    report(`Published at ${clockText(millisecondsOf(time), Date.now())}`, "good");
  } catch (error) {
    report(messageOf(error), "bad");
  }
}

/**
 * Returns the payload as it goes onto the bus: text to the byte, JSON without its white space.
 *
 * @throws {Error} If it should be JSON and is not.
 */
function payload(): string {
  const text = payloadBox.value;
  if (new FormData(form).get("kind") !== "json") return text;
  try {
    return payloadOfJson(exactJson(text));
  } catch (error) {
    throw new Error(`This is not JSON: ${messageOf(error)}`);
  }
}

function report(text: string, how: "good" | "bad" | "busy"): void {
  outcome.dataset.how = how;
  setText(outcome, text);
}
