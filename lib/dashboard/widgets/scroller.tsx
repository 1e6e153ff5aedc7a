/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/**
 * A list or table that scrolls. The Tab key stops at it once, and the arrow keys walk through the buttons of its rows.
 *
 * @module
 */
import type { ComponentChildren, RefObject } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { pointedId } from "../gestures.ts";

/** Selects the button of each row. */
const ROW_SELECTOR = 'button[tabindex="-1"]';
/** Assumed height of a row while the list is empty, in pixels. */
const DEFAULT_ROW_HEIGHT_PX = 24;
/** Number of rows above and below those in view, for the arrow keys. */
const OVERSCAN_ROWS = 3;
/** Number of rows by which a list may grow under the pointer, since it keeps those that have gone. */
const MAX_GONE_ROWS = 200;

/** The rows that a long list has to draw, since a frame has no time for thousands. */
export interface Viewport {
  /** The element that scrolls, which the {@linkcode Scroller} sets. */
  readonly ref: RefObject<HTMLDivElement | null>;
  /** Index of the first row, and of the row after the last. */
  readonly start: number;
  readonly end: number;
  /** Height of a row, in pixels. */
  readonly rowHeight: number;
  /** Recomputes the visible range. */
  measure(): void;
}

/** Follows the position and the size of a {@linkcode Scroller}. */
export function useViewport(): Viewport {
  const ref = useRef<HTMLDivElement>(null);
  const [start, setStart] = useState(0);
  const [end, setEnd] = useState(OVERSCAN_ROWS);
  const [rowHeight, setRowHeight] = useState(DEFAULT_ROW_HEIGHT_PX);
  const measure = () => {
    if (ref.current === null) return;
    const { scrollTop, clientHeight } = ref.current;
    const button = ref.current.querySelector<HTMLElement>(ROW_SELECTOR);
    const height = (button?.closest("tr") ?? button)?.offsetHeight || DEFAULT_ROW_HEIGHT_PX;
    setStart(Math.max(0, Math.floor(scrollTop / height) - OVERSCAN_ROWS));
    setEnd(Math.ceil((scrollTop + clientHeight) / height) + OVERSCAN_ROWS);
    setRowHeight(height);
  };
  useLayoutEffect(() => {
    const observer = new ResizeObserver(measure);
    if (ref.current !== null) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return { ref, start, end, rowHeight, measure };
}

/** A row to draw. */
export interface StableRow<Row> {
  readonly row: Row;
  /** Whether the row only keeps its place, and is no longer among the given ones. */
  readonly isGone: boolean;
}

/**
 * Returns the rows to draw in a {@linkcode Scroller}. While the pointer or the keyboard's focus is in it, each row keeps
 * its place and new ones are added at the end, so that a click hits the row that the user aimed at.
 *
 * @param id the `id` of the scroller
 * @param key the property that identifies a row
 * @param subject values that the user chooses, such as the sort column. A change of one applies the new rows at once
 */
export function useStableRows<Row>(
  id: string,
  rows: readonly Row[],
  key: keyof Row,
  subject: readonly unknown[] = [],
): StableRow<Row>[] {
  const drawn = useMemo(() => new Map<unknown, Row>(), subject);
  const isHeld = pointedId.value === `${id}-scroller` || document.querySelector(`#${id}-scroller :focus-visible`);
  if (!isHeld) drawn.clear();
  for (const row of rows) if (drawn.has(row[key]) || drawn.size < rows.length + MAX_GONE_ROWS) drawn.set(row[key], row);
  const currentKeys = new Set<unknown>(rows.map((row) => row[key]));
  return Array.from(drawn, ([drawnKey, row]) => ({ row, isGone: !currentKeys.has(drawnKey) }));
}

interface ScrollerProps {
  readonly id: string;
  readonly label: string;
  readonly viewport?: Viewport;
  /** Called when the user scrolls away from the top, or walks to a row. */
  readonly onMove?: () => void;
  readonly children: ComponentChildren;
}

/** The element that scrolls. The button of each row has a `tabindex` of -1. */
export function Scroller({ id, label, viewport, onMove, children }: ScrollerProps) {
  const fallbackRef = useRef<HTMLDivElement>(null);
  const ref = viewport?.ref ?? fallbackRef;
  // If the focused row was removed, the Tab key would start at the top of the page.
  const hadFocus = ref.current?.contains(document.activeElement);
  useLayoutEffect(() => {
    if (hadFocus && document.activeElement === document.body) ref.current?.focus({ preventScroll: true });
  });

  const onScroll = () => {
    if (ref.current?.scrollTop) onMove?.();
    viewport?.measure();
  };

  const onKeyDown = async (event: KeyboardEvent) => {
    const { key, altKey, ctrlKey, metaKey } = event;
    const [scroller, focused] = [ref.current, document.activeElement];
    if (scroller === null || altKey || ctrlKey || metaKey) return;
    if (!["ArrowDown", "ArrowUp", "Home", "End"].includes(key) || scroller.querySelector(ROW_SELECTOR) === null) return;
    // A control in an open event has its own keys.
    if (focused !== scroller && !focused?.matches(ROW_SELECTOR)) return;
    event.preventDefault();
    if (key === "Home" || key === "End") scroller.scrollTop = key === "Home" ? 0 : scroller.scrollHeight;
    viewport?.measure();
    // Preact draws the rows in a microtask.
    await Promise.resolve();
    const rows = [...scroller.querySelectorAll<HTMLElement>(ROW_SELECTOR)];
    const index = rows.findIndex((row) => row === focused);
    const targets: Record<string, number> = { Home: 0, End: Infinity, ArrowDown: index + 1, ArrowUp: index - 1 };
    if (targets[key] >= 0) onMove?.();
    (rows[Math.min(targets[key], rows.length - 1)] ?? scroller).focus();
  };

  const region = { id: `${id}-scroller`, role: "region", "aria-label": label, tabindex: 0 } as const;
  return <div {...region} ref={ref} class="scroller" onScroll={onScroll} onKeyDown={onKeyDown}>{children}</div>;
}
