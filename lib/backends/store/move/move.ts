/**
 * Moves a directory or a SQLite bus into a new store, with all its state.
 *
 * 1. Read the old bus, and list the losses. Nothing has been written yet.
 * 2. Claim the new bus, which then refuses use.
 * 3. Fence the old bus, which then refuses use, too, and names the new one.
 * 4. Copy. If that or the fence fails, remove the fence, so that the old bus is in use again.
 * 5. Make the new bus usable. The fence stays if this fails, since the change may have been made.
 *
 * Each step is durable before the next, and can be repeated. So at most one of the buses accepts events at any time,
 * and an interrupted move starts again with step 1.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { MoveSource, type SourceListener, type SourceStore } from "./source.ts";

/** The old bus of a move, which no other move can have until it is disposed. */
export interface MoveOrigin extends Disposable {
  /** Names the bus in errors. */
  readonly name: string;
  readonly identity: string;
  /** The address that the fence names; `undefined` without a fence. */
  readonly movedTo: string | undefined;
  /**
   * Opens the files of the bus, and finishes the writes of killed processes.
   *
   * @throws {BusError} If another process has the bus open.
   */
  open(): Promise<SourceStore>;
  /**
   * Makes the bus refuse use, also after a power cut. When it resolves, no process can change the bus any more.
   *
   * @throws {BusError} If another process has the bus open.
   */
  fence(address: string): Promise<void>;
  /** Removes the fence, or the parts of it that exist. */
  unfence(): void;
}

/** The state of a new bus: `new` if it is missing or unused, and `other` if it holds another bus or a part of one. */
export type TargetState = "new" | "unfinished" | "finished" | "other";

/** The new bus of a move. */
export interface MoveTarget extends AsyncDisposable {
  /** The address of the bus, without secrets. It is the same in any working directory. */
  readonly address: string;
  /** The changes that each move here brings, as sentences. They need no `force`. */
  readonly notes?: readonly string[];
  /** Returns the state of the move of a bus to this one. It writes nothing. */
  readState(identity: string): Promise<TargetState>;
  /** Reads all pages of a bus, and reports each loss that {@linkcode copy} would report. It writes nothing. */
  findLosses(source: MoveSource): Promise<void>;
  /**
   * Creates the bus if it is missing, and makes it refuse use. Its state is then `unfinished`, also after a power cut.
   *
   * @throws {BusError} If the bus has been used since {@linkcode readState}.
   */
  claim(identity: string): Promise<void>;
  /** Replaces the content of the claimed bus. Returns the function that makes its state `finished`. */
  copy(source: MoveSource): Promise<() => Promise<void>>;
}

/** Options of {@linkcode moveBus}. */
export interface MoveOptions {
  /** Whether to go on without the things that would be lost. */
  readonly force: boolean;
  /** Receives each thing that does not reach the new bus, once. */
  onLoss(description: string): void;
  /** Receives each of the {@linkcode MoveTarget.notes}, before anything is written. */
  onNote?(note: string): void;
  onProgress(phase: "checking" | "copying", done: number, total: number): void;
}

/**
 * Moves a bus, or finishes its move.
 *
 * @returns the number of the events that it has read; `undefined` if the move had ended before
 * @throws {BusError} If either bus is in use, or something would be lost without `force`.
 */
export async function moveBus(
  origin: MoveOrigin,
  target: MoveTarget,
  { force, onLoss, onNote, onProgress }: MoveOptions,
): Promise<number | undefined> {
  const refuse = (reason: string) =>
    new BusError("conflict", `cannot move ${origin.name} to ${target.address}: ${reason}`);
  const { identity, movedTo } = origin;
  if (movedTo !== undefined && movedTo !== target.address) {
    throw refuse(`it has moved to ${movedTo}; name that as the target, or undo that move (see ollie manual)`);
  }
  const state = await target.readState(identity);
  if (state === "finished" && movedTo !== undefined) return undefined;
  if (state === "finished") throw refuse("the target has an earlier state of the same bus; name a new bus");
  if (state === "other") {
    throw refuse("the target is another bus, or is in use; name a new bus, and let no program open it before the move");
  }
  if (state === "new" && movedTo !== undefined) onNote?.(`${movedTo} is missing, so the move begins again`);

  // A killed move has left its fence.
  let mayUnfence = state === "unfinished" && movedTo !== undefined;
  using undo = new DisposableStack();
  undo.defer(() => {
    // The error of the move matters more. A fence that stays names the new bus, whose error has the remedy.
    if (mayUnfence) tryOrUndefined(() => origin.unfence());
  });

  for (const note of target.notes ?? []) onNote?.(note);
  const losses = new Set<string>();
  const recordLoss = (description: string) => {
    if (!losses.has(description)) onLoss(description);
    losses.add(description);
  };
  const checkLosses = () => {
    if (losses.size > 0 && !force) throw refuse("the items listed above would be lost; to move the rest, add --force");
  };
  {
    await using store = await origin.open();
    const listener: SourceListener = {
      onLoss: recordLoss,
      onProgress: (...counts) => onProgress("checking", ...counts),
    };
    await target.findLosses(new MoveSource(store, listener));
    checkLosses();
  }

  await target.claim(identity);
  mayUnfence = true;
  await origin.fence(target.address);
  await using store = await origin.open();
  const source = new MoveSource(store, {
    // An event may have arrived between the check and the fence.
    onLoss(description) {
      recordLoss(description);
      checkLosses();
    },
    onProgress: (...counts) => onProgress("copying", ...counts),
  });
  const finish = await target.copy(source);
  mayUnfence = false;
  await finish();
  return source.loadedEvents;
}
