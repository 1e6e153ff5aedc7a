/// <reference lib="dom" />
/**
 * A modal dialog. It covers the page's banner for an outage, so it has its own.
 *
 * @module
 */
import { useLayoutEffect, useRef } from "preact/hooks";
import { Outage } from "../status.tsx";
import { Button, type PanelProps } from "./controls.tsx";

interface DialogProps extends PanelProps {
  /** Has to remove the dialog. */
  onClose(): void;
}

/** The dialog, which is open while it is rendered. */
export function Dialog({ id, title, toolbar, children, onClose }: DialogProps) {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    // Returns the focus to the element that had it before.
    return () => dialog?.close();
  }, []);
  return (
    <dialog id={id} ref={ref} aria-label={title} onCancel={onClose} onClose={() => ref.current && onClose()}>
      <div class="bar still">
        <h2>{title}</h2>
        {toolbar}
        <Button class="close" autofocus onClick={onClose}>Close</Button>
      </div>
      <div class="banners still">
        <Outage />
      </div>
      {children}
    </dialog>
  );
}
