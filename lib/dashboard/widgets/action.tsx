/// <reference lib="dom" />
/**
 * Everything that the user does to the bus: one action at a time, with a question before it and an outcome after it.
 *
 * @module
 */
import { signal } from "@preact/signals";
import type { ComponentChildren, ComponentProps } from "preact";
import { useEffect, useMemo } from "preact/hooks";
import { BusError } from "../../platform/errors/bus_error.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { isConnected, trouble } from "../state.ts";
import { Button } from "./controls.tsx";
import { Dialog } from "./dialog.tsx";

/** Number of actions so far. Each change makes the page request what they may have changed, without waiting. */
export const actionCount = signal(0);

/** A question before an action that cannot be undone. */
export interface Question {
  readonly title: string;
  readonly consequence: string;
  /** Label of the button that goes ahead. */
  readonly answer: string;
}

/** Does something, and returns the text that reports it. `ask` resolves with whether the user wants to go ahead. */
export type Task = (ask: (question: Question) => Promise<boolean>) => Promise<string | undefined>;

/** The state of the actions in one part of the page. */
export class Action {
  readonly isBusy = signal(false);
  /** The report or the error of the last task. */
  readonly outcome = signal<{ readonly text: string; readonly error?: unknown }>();
  readonly question = signal<Question & { settle(isConfirmed: boolean): void }>();

  /** Runs a task, unless another one is running. It never rejects. */
  async run(task: Task): Promise<void> {
    if (this.isBusy.value) return;
    this.isBusy.value = true;
    this.outcome.value = undefined;
    try {
      const text = await task((question) => this.#ask(question));
      if (text !== undefined) this.outcome.value = { text };
    } catch (error) {
      this.outcome.value = { text: errorMessage(error), error };
    }
    this.isBusy.value = false;
    actionCount.value++;
  }

  async #ask(question: Question): Promise<boolean> {
    const isConfirmed = await new Promise<boolean>((settle) => this.question.value = { ...question, settle });
    this.question.value = undefined;
    return isConfirmed;
  }
}

/** Returns the state of a component's actions. It begins anew when the component shows another subject. */
export function useAction(subject: readonly unknown[] = []): Action {
  const action = useMemo(() => new Action(), subject);
  const isHealthy = isConnected.value && trouble.value === undefined;
  useEffect(() => {
    const error = action.outcome.value?.error;
    if (isHealthy && error instanceof BusError && error.retryable) action.outcome.value = undefined;
  }, [isHealthy]);
  return action;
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

/** The outcome of the last task, and the question of the running one. */
export function Outcome({ id, class: className = "", action, children }: OutcomeProps) {
  const [outcome, question] = [action.outcome.value, action.question.value];
  const tone = outcome === undefined ? "note" : outcome.error === undefined ? "good" : "bad";
  return (
    <>
      <output id={id} class={`${className} ${tone}`}>{outcome?.text ?? children}</output>
      {question && (
        <Dialog
          id="question"
          title={question.title}
          closeLabel="Go back"
          onClose={() => question.settle(false)}
        >
          <div class="detail">
            <p>{question.consequence}</p>
            <p class="line">
              <Button id="confirm" class="bad" onClick={() => question.settle(true)}>{question.answer}</Button>
            </p>
          </div>
        </Dialog>
      )}
    </>
  );
}
