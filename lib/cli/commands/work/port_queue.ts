/**
 * Sends the messages between the two threads of `ollie work` in lists. A message costs as much as a short job.
 *
 * @module
 */
import { scheduleImmediate } from "../../../platform/async/event_loop.ts";

/** Size from which a buffer is moved to the other thread, in bytes. A smaller one is cheaper to copy. */
const MIN_TRANSFER_BYTES = 16_384;

/** Sends a message. `bytes` is a part of it that has its own buffer, which the sender no longer uses. */
export type PostMessage<Message> = (message: Message, bytes?: Uint8Array) => void;

/**
 * Returns the function that sends messages in their order.
 *
 * @param collects whether a message waits for the others of this turn of the event loop
 */
export function createPortQueue<Message>(port: MessagePort, collects: boolean): PostMessage<Message> {
  const messages: Message[] = [];
  const buffers: Transferable[] = [];
  const flush = () => port.postMessage(messages.splice(0), buffers.splice(0));
  return (message, bytes) => {
    messages.push(message);
    if (bytes !== undefined && bytes.length >= MIN_TRANSFER_BYTES) buffers.push(bytes.buffer as ArrayBuffer);
    if (!collects) flush();
    else if (messages.length === 1) scheduleImmediate(flush);
  };
}
