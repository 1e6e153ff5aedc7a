/// <reference lib="dom" />
/**
 * Renders each expensive component in its own animation frame, since several would exceed the frame budget.
 *
 * @module
 */

/** Time of the last frame in which a component was drawn. All callbacks of one frame receive the same time. */
let lastFrameTime = -Infinity;

/**
 * Returns a function that makes `render` run before the next free frame, once, however often it is called until then.
 *
 * @param render sets the signals of the part
 * @param getIntervalMs returns the minimum time until the next call, in milliseconds
 */
export function throttleRender(render: () => void, getIntervalMs = () => 0): () => void {
  let isScheduled = false;
  let renderedAt = -Infinity;
  const requestFrame = () => requestAnimationFrame(handleFrame);
  const handleFrame = (frameTime: number) => {
    if (frameTime === lastFrameTime) return requestFrame();
    lastFrameTime = renderedAt = frameTime;
    isScheduled = false;
    render();
  };
  return () => {
    if (isScheduled) return;
    isScheduled = true;
    const delayMs = renderedAt + getIntervalMs() - performance.now();
    if (delayMs > 0) setTimeout(requestFrame, delayMs);
    else requestFrame();
  };
}
