/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/**
 * A list or table that scrolls. The Tab key stops at it once, and the arrow keys walk through the buttons of its rows.
 *
 * @module
 */
import type { ComponentChildren, RefObject } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

/** Selects the button of each row. */
const ROW = 'button[tabindex="-1"]';
/** Height of a row until there is one, in pixels. */
const ROW_HEIGHT = 24;
/** Number of rows above and below those in view, for the arrow keys. */
const BEYOND = 3;

/** The rows that a long list has to draw, since a frame has no time for thousands. */
export interface Viewport {
  /** For the {@linkcode Scroller}. */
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
  const [end, setEnd] = useState(BEYOND);
  const [rowHeight, setRowHeight] = useState(ROW_HEIGHT);
  const measure = () => {
    if (ref.current === null) return;
    const { scrollTop, clientHeight } = ref.current;
    const height = ref.current.querySelector<HTMLElement>(ROW)?.offsetHeight || ROW_HEIGHT;
    setStart(Math.max(0, Math.floor(scrollTop / height) - BEYOND));
    setEnd(Math.ceil((scrollTop + clientHeight) / height) + BEYOND);
    setRowHeight(height);
  };
  useLayoutEffect(() => {
    const observer = new ResizeObserver(measure);
    if (ref.current !== null) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return { ref, start, end, rowHeight, measure };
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
  const own = useRef<HTMLDivElement>(null);
  const ref = viewport?.ref ?? own;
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
    if (!["ArrowDown", "ArrowUp", "Home", "End"].includes(key) || scroller.querySelector(ROW) === null) return;
    // A control in an open event has its own keys.
    if (focused !== scroller && !focused?.matches(ROW)) return;
    event.preventDefault();
    if (key === "Home" || key === "End") scroller.scrollTop = key === "Home" ? 0 : scroller.scrollHeight;
    viewport?.measure();
    // Preact draws the rows in a microtask.
    await Promise.resolve();
    const rows = [...scroller.querySelectorAll<HTMLElement>(ROW)];
    const at = rows.findIndex((row) => row === focused);
    const to = key === "Home" ? 0 : key === "End" ? Infinity : key === "ArrowDown" ? at + 1 : at - 1;
    if (to >= 0) onMove?.();
    (rows[Math.min(to, rows.length - 1)] ?? scroller).focus();
  };

  const region = { id: `${id}-scroller`, role: "region", "aria-label": label, tabindex: 0 } as const;
  return <div {...region} ref={ref} class="scroller" onScroll={onScroll} onKeyDown={onKeyDown}>{children}</div>;
}
