/// <reference lib="dom" />
/**
 * The form that publishes an event and shows the outcome. It is one line high, and grows with the payload.
 *
 * @module
 */
import { useSignal } from "@preact/signals";
import { minifyJson, parsePlainJson } from "../platform/encoding/json.ts";
import { errorMessage } from "../platform/runtime/errors.ts";
import { formatEventTime } from "./format.ts";
import { connection, isConnected } from "./state.ts";
import { Outcome, useAction } from "./widgets/action.tsx";
import { NO_AUTOCORRECT, RadioGroup } from "./widgets/controls.tsx";

const PAYLOAD_FORMATS = [["text", "Text"], ["json", "JSON"]] as const;

/** Maximum number of lines that the field of the payload shows. */
const MAX_ROWS = 8;

/** The form. Without a connection, its button still takes a click, and reports why nothing happens. */
export function PublishForm() {
  const topic = useSignal("");
  const payload = useSignal("");
  const kind = useSignal<"text" | "json">("text");
  const action = useAction();
  const publish = (event: Event) => {
    event.preventDefault();
    action.run(async () => {
      const json = kind.value === "json" ? compactJson(payload.value) : JSON.stringify(payload.value);
      const { time } = await connection.publish(topic.value.trim(), json);
      return `Published at ${formatEventTime(time)}`;
    });
  };
  const createFieldProps = (label: string) => ({
    ...NO_AUTOCORRECT,
    id: `publish-${label.toLowerCase()}`,
    placeholder: label,
    "aria-label": label,
    "aria-describedby": "publish-outcome",
  });
  return (
    <form
      class="publish bar"
      aria-label="New event"
      onSubmit={publish}
      onInput={() => action.outcome.value = undefined}
    >
      <input
        type="text"
        {...createFieldProps("Topic")}
        onInput={({ currentTarget }) => topic.value = currentTarget.value}
      />
      <RadioGroup legend="Kind of payload" options={PAYLOAD_FORMATS} selected={kind} />
      <textarea
        {...createFieldProps("Payload")}
        rows={Math.min(MAX_ROWS, payload.value.split("\n").length)}
        onInput={({ currentTarget }) => payload.value = currentTarget.value}
        onKeyDown={(event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && publish(event)}
      />
      <button id="publish-button" type="submit" class="primary" aria-disabled={!isConnected.value}>Publish</button>
      <Outcome id="publish-outcome" class="row" action={action}>{action.isBusy.value && "Publishing…"}</Outcome>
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
    parsePlainJson(text);
    return minifyJson(text);
  } catch (error) {
    throw new Error(`This is not JSON: ${errorMessage(error)}`);
  }
}
