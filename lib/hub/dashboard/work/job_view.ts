/// <reference lib="dom" />
/**
 * One job in full: its state, its payload, and each attempt with its output, which grows while the job runs.
 *
 * @module
 */
import { millisecondsOf } from "../../../bus/event/time.ts";
import type { Attempt, JobDetails, JobState } from "../../../bus/work.ts";
import { hasEnded, lacksAttempts, resultText } from "../../../bus/work_words.ts";
import { messageOf } from "../../../internal/errors.ts";
import type { HubGroups } from "../../client/hub_groups.ts";
import { envelopeOf } from "../../protocol/envelope.ts";
import { drawRows, made, part, setText } from "../elements.ts";
import { payloadInFull } from "../events/payload.ts";
import { payloadElement } from "../events/rows.ts";
import { Poll } from "../poll.ts";
import { clockText, countText, sizeText } from "../words.ts";

/** Time between two requests for a job, in milliseconds: until it has ended, and from then on. */
const LIVE_MS = 500;
const ENDED_MS = 5000;

/** The states in which a button is shown, by its id. */
const BUTTONS: Readonly<Record<string, readonly JobState[]>> = {
  "job-cancel": ["waiting", "running", "retrying"],
  "job-retry": ["retrying", "dead", "cancelled"],
  "job-drop": ["waiting", "retrying", "dead"],
};

/** Sequences with which commands colour their output or move the cursor. */
// deno-lint-ignore no-control-regex
const TERMINAL_CODES = /\x1b\[[0-9;?]*[A-Za-z]/g;

const view = part("job", HTMLElement);
const attempts = part("attempts", HTMLOListElement);
const payloadBox = part("job-payload", HTMLElement);
const note = part("job-note", HTMLElement);

/** The view of the job that the user has chosen. */
export class JobView {
  /** Asks for the job. */
  readonly poll = new Poll(() => this.#look());
  readonly #groupsOf: () => HubGroups;
  #chosen: { readonly group: string; readonly id: string; hasPayload: boolean } | undefined;

  /** @param groupsOf returns the groups of the hub */
  constructor(groupsOf: () => HubGroups) {
    this.#groupsOf = groupsOf;
  }

  /** Id of the job; `undefined` while the view is hidden. */
  get id(): string | undefined {
    return this.#chosen?.id;
  }

  /** Shows a job, and keeps it up to date. */
  show(group: string, id: string): void {
    if (id === this.id) return;
    this.hide();
    this.#chosen = { group, id, hasPayload: false };
    this.poll.begin();
  }

  /** Hides the view. */
  hide(): void {
    this.#chosen = undefined;
    this.poll.end();
    view.hidden = true;
    setText(note, "");
    attempts.replaceChildren();
  }

  /** Asks for the job, and once for its payload. Returns the time until the next request. */
  async #look(): Promise<number> {
    const chosen = this.#chosen;
    if (chosen === undefined) return ENDED_MS;
    const { group, id, hasPayload } = chosen;
    try {
      const job = await this.#groupsOf().job(group, id);
      const payload = job === undefined || hasPayload ? undefined : await this.#groupsOf().payload(group, id);
      if (chosen !== this.#chosen) return LIVE_MS;
      view.hidden = job === undefined;
      if (job === undefined) {
        setText(note, "The group has forgotten this job.");
        this.poll.end();
        return ENDED_MS;
      }
      if (!hasPayload) drawPayload(job.topic, payload);
      chosen.hasPayload = true;
      drawJob(job);
      return hasEnded(job.state) ? ENDED_MS : LIVE_MS;
    } catch (error) {
      if (chosen === this.#chosen) setText(note, messageOf(error));
      return ENDED_MS;
    }
  }
}

/** Shows the state of a job in an element, in its colour. */
export function setState(element: HTMLElement, state: JobState): void {
  setText(element, state);
  element.dataset.status = state;
}

function drawJob(job: JobDetails): void {
  const { id, topic, time, state, due, reason = "" } = job;
  const [stateCell, topicCell, facts, idCell, reasonBox] = view.querySelectorAll<HTMLElement>("[data-fact]");
  setState(stateCell, state);
  setText(topicCell, topic);
  setText(facts, `Published ${timeText(time)}${due === undefined ? "" : ` · next attempt ${timeText(due)}`}`);
  setText(idCell, id);
  setText(reasonBox, reason);
  // An attempt shows the first line of its reason, and the rest is usually the end of its output.
  reasonBox.hidden = reason === "" || Boolean(job.attempts.at(-1)?.output);
  for (const [id, states] of Object.entries(BUTTONS)) part(id, HTMLButtonElement).hidden = !states.includes(state);
  drawRows(attempts, new Map(job.attempts.toReversed().map((attempt) => [`${attempt.number}`, attempt])), drawAttempt);
  const ifNone = lacksAttempts(job) ? "The group has not kept the attempts of this job." : "No attempts.";
  setText(note, job.attempts.length === 0 ? ifNone : "");
}

function drawAttempt(row: HTMLElement, attempt: Attempt): void {
  const { number, worker, started, status, output, skipped } = attempt;
  const [title, result, facts, cut, box, text] = row.querySelectorAll<HTMLElement>("h4, span, p, .output, pre");
  setText(title, `Attempt ${number}`);
  setText(result, resultText(attempt));
  result.dataset.status = status;
  setText(facts, worker === "" ? timeText(started) : `${timeText(started)} · ${worker}`);
  setText(cut, skipped === 0 ? "" : `The first ${countText(skipped)} characters are cut.`);
  box.hidden = output === "";
  box.setAttribute("aria-label", `Output of attempt ${number}`);
  setText(text, output.replace(TERMINAL_CODES, ""));
}

function drawPayload(topic: string, payload: Uint8Array | undefined): void {
  const full = payload && payloadInFull(envelopeOf({ topic, payload }));
  setText(part("job-payload-kind", HTMLElement), full ? `${full.kind}, ${sizeText(full.size)}` : "");
  payloadBox.replaceChildren(full ? payloadElement(full) : made("pre", "note", "The bus has removed the event."));
}

function timeText(time: string): string {
  return clockText(millisecondsOf(time), Date.now());
}
