/// <reference lib="dom" />
/**
 * The form that publishes an event and shows the outcome. It is one line high, and grows with the payload.
 *
 * @module
 */
import { useSignal } from "@preact/signals";
import { exactJson } from "../../encoding/json.ts";
import { payloadOfJson } from "../../event/readable_payload.ts";
import { messageOf } from "../../runtime/errors.ts";
import { connection, isConnected } from "./state.ts";
import { Choice, VERBATIM } from "./widgets/controls.tsx";
import { timeText } from "./words.ts";

const KINDS = [["text", "Text"], ["json", "JSON"]] as const;

/** Maximum number of lines that the field of the payload shows. */
const MAX_ROWS = 8;

/** The form. Without a connection, its button still takes a click, and reports why nothing happens. */
export function Publisher() {
  const topic = useSignal("");
  const payload = useSignal("");
  const kind = useSignal<"text" | "json">("text");
  const outcome = useSignal({ text: "", class: "note" });
  const publish = async (event: Event) => {
    event.preventDefault();
    outcome.value = { text: "Publishing…", class: "note" };
    try {
      const text = kind.value === "json" ? compactJson(payload.value) : payload.value;
      const { time } = await connection.publish(topic.value.trim(), text);
      outcome.value = { text: `Published at ${timeText(time)}`, class: "good" };
    } catch (error) {
      outcome.value = { text: messageOf(error), class: "bad" };
    }
  };
  const field = (label: string) => ({
    ...VERBATIM,
    id: `publish-${label.toLowerCase()}`,
    placeholder: label,
    "aria-label": label,
    "aria-describedby": "publish-outcome",
  });
  return (
    <form class="publish bar" aria-label="New event" onSubmit={publish}>
      <input type="text" {...field("Topic")} onInput={({ currentTarget }) => topic.value = currentTarget.value} />
      <Choice legend="Kind of payload" options={KINDS} chosen={kind} />
      <textarea
        {...field("Payload")}
        rows={Math.min(MAX_ROWS, payload.value.split("\n").length)}
        onInput={({ currentTarget }) => payload.value = currentTarget.value}
        onKeyDown={(event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && publish(event)}
      />
      <button id="publish-button" type="submit" class="primary" aria-disabled={!isConnected.value}>Publish</button>
      <output id="publish-outcome" class={`row ${outcome.value.class}`}>{outcome.value.text}</output>
    </form>
  );
}

/**
 * Returns JSON without its white space.
 *
 * @throws {Error} If the text is not JSON.
 */
function compactJson(text: string): string {
  try {
    return payloadOfJson(exactJson(text));
  } catch (error) {
    throw new Error(`This is not JSON: ${messageOf(error)}`);
  }
}
