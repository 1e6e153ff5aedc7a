/// <reference lib="dom" />
/**
 * The form that publishes an event, and the outcome of each publish. It is one line high, and grows with the payload.
 *
 * @module
 */
import { type Signal, signal, useSignal } from "@preact/signals";
import { useLayoutEffect, useRef } from "preact/hooks";
import { minifyJson, parsePlainJson } from "../platform/encoding/json.ts";
import { errorMessage } from "../platform/runtime/errors.ts";
import { formatEventTime, toSentence } from "./format.ts";
import { connection, isConnected } from "./state.ts";
import { Button, NO_AUTOCORRECT, RadioGroup } from "./widgets/controls.tsx";

const PAYLOAD_FORMATS = [["text", "Text"], ["json", "JSON"]] as const;

/** Maximum number of lines that the field of the payload shows. */
const MAX_ROWS = 8;

/** The fields of the form. Each change makes a new object. */
interface Draft {
  readonly topic: string;
  readonly kind: "text" | "json";
  readonly payload: string;
}

/** A form that was sent. */
interface Submission {
  readonly draft: Draft;
  readonly outcome: Signal<{ readonly text: string; readonly tone: "note" | "good" | "bad" }>;
}

/** The form. Without a connection, its button still takes a click, and reports why nothing happens. */
export function PublishForm() {
  const draft = useSignal<Draft>({ topic: "", kind: "text", payload: "" });
  /** The newest first. */
  const submissions = useSignal<readonly Submission[]>([]);
  const change = (fields: Partial<Draft>) => draft.value = { ...draft.value, ...fields };
  const isSent = () => submissions.value[0]?.draft === draft.value && submissions.value[0].outcome.value.tone !== "bad";
  const publish = (event: Event) => {
    event.preventDefault();
    if (!isSent()) submissions.value = [submit(draft.value), ...submissions.value];
  };
  const createFieldProps = (name: "topic" | "payload", label: string) => ({
    ...NO_AUTOCORRECT,
    id: `publish-${name}`,
    placeholder: label,
    "aria-label": label,
    value: draft.value[name],
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) => change({ [name]: currentTarget.value }),
  });
  const kind = {
    get value() {
      return draft.value.kind;
    },
    set value(kind) {
      change({ kind });
    },
  };
  return (
    <form class="publish bar" aria-label="New event" onSubmit={publish}>
      <input type="text" {...createFieldProps("topic", "Topic")} />
      <RadioGroup legend="Kind of payload" options={PAYLOAD_FORMATS} selected={kind} />
      <textarea
        {...createFieldProps("payload", "Payload")}
        rows={Math.min(MAX_ROWS, draft.value.payload.split("\n").length)}
        onKeyDown={(event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && publish(event)}
      />
      <button id="publish-button" type="submit" class="primary" aria-disabled={!isConnected.value || isSent()}>
        Publish
      </button>
      <Outcomes submissions={submissions.value} onReuse={change} />
    </form>
  );
}

function Outcomes({ submissions, onReuse }: { submissions: readonly Submission[]; onReuse(draft: Draft): void }) {
  const ref = useRef<HTMLOListElement>(null);
  useLayoutEffect(() => ref.current?.firstElementChild?.scrollIntoView({ block: "nearest" }), [
    submissions[0]?.outcome.value,
  ]);
  return (
    <ol id="publish-outcomes" class="row" ref={ref} aria-label="Outcomes, newest first">
      {submissions.map(({ draft, outcome: { value: { text, tone } } }, index) => (
        <li key={submissions.length - index}>
          {/* On the right, it would appear under the finger that has pressed Publish. */}
          <Button title="Puts this event into the form, to publish it again" onClick={() => onReuse(draft)}>
            Reuse
          </Button>
          <output class={tone}>{text}</output>
        </li>
      ))}
    </ol>
  );
}

/** Begins to publish an event. */
function submit(draft: Draft): Submission {
  const topic = draft.topic.trim();
  const outcome: Submission["outcome"] = signal({ text: `Publishing to ${topic}…`, tone: "note" });
  const publish = async () => {
    const json = draft.kind === "json" ? compactJson(draft.payload) : JSON.stringify(draft.payload);
    const { time } = await connection.publish(topic, json);
    outcome.value = { text: `Published to ${topic} at ${formatEventTime(time)}`, tone: "good" };
  };
  publish().catch((error) => {
    outcome.value = {
      text: toSentence(`cannot publish${topic && ` to ${topic}`}: ${errorMessage(error)}`),
      tone: "bad",
    };
  });
  return { draft, outcome };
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
    throw new Error(`the payload is not JSON: ${errorMessage(error)}`);
  }
}
