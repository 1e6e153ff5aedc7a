/** Lets a test act between the hub's read of stored events and their delivery. */
import type { RawBus } from "../../../../lib/backends/mod.ts";
import { replaceMethod } from "../../../support/replace.ts";

/** Calls a function when a reader has finished with its subscription. */
export function afterRead(bus: RawBus, listener: () => unknown): Disposable {
  const subscribe = bus.subscribe.bind(bus);
  return replaceMethod(bus, "subscribe", (...args) => {
    const subscription = subscribe(...args);
    const cancel = subscription.return.bind(subscription);
    subscription.return = () => cancel().finally(listener);
    return subscription;
  });
}
