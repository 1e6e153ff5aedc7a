/// <reference lib="dom" />
/**
 * Renders each expensive component in its own animation frame, since several would exceed the frame budget.
 *
 * @module
 */

/** The frame in which a part of the page was drawn last. All callbacks before a frame get the same time. */
let lastFrame = -Infinity;

/**
 * Returns a function that makes `draw` run before the next free frame, once, however often it is called until then.
 *
 * @param draw sets the signals of the part
 * @param apartMs returns the minimum time until the next call, in milliseconds
 */
export function beforeNextFrame(draw: () => void, apartMs = () => 0): () => void {
  let isAsked = false;
  let drawn = -Infinity;
  const ask = () => requestAnimationFrame(drawIn);
  const drawIn = (frame: number) => {
    if (frame === lastFrame) return ask();
    lastFrame = drawn = frame;
    isAsked = false;
    draw();
  };
  return () => {
    if (isAsked) return;
    isAsked = true;
    const wait = drawn + apartMs() - performance.now();
    if (wait > 0) setTimeout(ask, wait);
    else ask();
  };
}
