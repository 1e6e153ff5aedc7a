/// <reference lib="dom" />
/**
 * The changes that the user makes to the bus, each with its outcome. No button appears in the place of one that was
 * pressed, so a second press, however late, changes nothing else.
 *
 * @module
 */
import { signal } from "@preact/signals";
import type { ComponentChildren, ComponentProps } from "preact";
import { useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { isUnanswered } from "../connection.ts";
import { toSentence } from "../format.ts";
import { Button } from "./controls.tsx";

/** Number of actions so far. Each change makes the page request what they may have changed, without waiting. */
export const actionCount = signal(0);

/** A question before an action that cannot be undone. */
export interface Question {
  readonly title: string;
  readonly consequence: string;
  /** Label of the button that goes ahead. */
  readonly answer: string;
}

/** Something that the user can do. */
export interface Task {
  /** A verb and its object, such as `drop the job`. */
  readonly goal: string;
  /** Does it, and returns the text that reports it. `ask` resolves with whether the user wants to go ahead. */
  run(ask: (question: Question) => Promise<boolean>): Promise<string | undefined>;
}

/** The state of the actions in one part of the page. */
export class Action {
  readonly isBusy = signal(false);
  /** The report or the error of the last task. */
  readonly outcome = signal<{ readonly text: string; readonly tone: "good" | "note" | "bad" }>();
  /** The question of the last task. It has `settle` until it is answered. */
  readonly question = signal<Question & { readonly settle?: (isConfirmed: boolean) => void }>();

  /** Whether the last task has succeeded. */
  get isDone(): boolean {
    return this.outcome.value?.tone === "good";
  }

  /** Runs a task, unless another one is running. It never rejects. */
  async run({ goal, run }: Task): Promise<void> {
    if (this.isBusy.value) return;
    this.isBusy.value = true;
    this.outcome.value = this.question.value = undefined;
    try {
      const text = await run((question) => this.#ask(question));
      if (text !== undefined) this.outcome.value = { text, tone: "good" };
    } catch (error) {
      // The hub may have done it nevertheless.
      const reason = isUnanswered(error) ? `the hub has not answered the request to ${goal}` : errorMessage(error);
      this.outcome.value = { text: toSentence(reason), tone: "bad" };
    }
    this.isBusy.value = false;
    actionCount.value++;
  }

  async #ask(question: Question): Promise<boolean> {
    const isConfirmed = await new Promise<boolean>((settle) => this.question.value = { ...question, settle });
    this.question.value = question;
    if (!isConfirmed) this.outcome.value = { text: "Nothing was changed.", tone: "note" };
    return isConfirmed;
  }
}

/** Returns the state of a component's actions. It begins anew when the component shows another subject. */
export function useAction(subject: readonly unknown[] = []): Action {
  return useMemo(() => new Action(), subject);
}

interface ActionButtonProps extends Pick<ComponentProps<"button">, "id" | "class" | "children"> {
  readonly action: Action;
  readonly task: Task;
  /** Whether the task does not apply now. The button stays, so that no other one takes its place. */
  readonly isDisabled?: boolean;
}

/** A button that runs a task. */
export function ActionButton({ action, task, isDisabled = false, ...button }: ActionButtonProps) {
  const isUnavailable = isDisabled || action.isBusy.value;
  return <Button {...button} aria-disabled={isUnavailable} onClick={() => isUnavailable || action.run(task)} />;
}

interface OutcomeProps {
  readonly id: string;
  readonly class?: string;
  readonly action: Action;
  /** Shown while there is no outcome. */
  readonly children?: ComponentChildren;
}

/** The outcome of the last task. */
export function Outcome({ id, class: className = "", action, children }: OutcomeProps) {
  const outcome = action.outcome.value;
  return <output id={id} class={`${className} ${outcome?.tone ?? "note"}`}>{outcome?.text ?? children}</output>;
}

/**
 * The question of the last task, whose buttons give way to its outcome. They stand on the left, so put the button that
 * asks on the right.
 */
export function Confirmation({ id, action }: Pick<OutcomeProps, "id" | "action">) {
  const question = action.question.value;
  const settle = question?.settle;
  const ref = useRef<HTMLDivElement>(null);
  // A second Enter then goes back. After the answer, the focus would be lost with its button.
  useLayoutEffect(() => {
    if (question !== undefined) (ref.current?.querySelector<HTMLElement>("#go-back") ?? ref.current)?.focus();
  }, [question]);
  if (question === undefined && action.outcome.value === undefined) return null;
  return (
    <div id="question" class="detail" ref={ref} tabindex={-1} role="group" aria-label={question?.title}>
      {question && <h2>{question.title}</h2>}
      {question && <p>{question.consequence}</p>}
      <p class="line">
        {settle && <Button id="confirm" class="bad" onClick={() => settle(true)}>{question.answer}</Button>}
        {settle && <Button id="go-back" onClick={() => settle(false)}>Go back</Button>}
        <Outcome id={id} action={action} />
      </p>
    </div>
  );
}
