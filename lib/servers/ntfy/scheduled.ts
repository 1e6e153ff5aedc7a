/**
 * ntfy's scheduled messages, which are the delayed events of the bus: lists them, and finds those that a new message
 * replaces.
 *
 * @see https://docs.ntfy.sh/publish/#scheduled-delivery
 * @module
 */
import type { Bus } from "../../core/bus/bus.ts";
import type { DelayedEvent } from "../../core/bus/delayed.ts";
import { UnreadableEventError } from "../../core/event/errors.ts";
import type { EventParts } from "../../core/event/event.ts";
import { PUBLISHED_BY } from "../../core/event/headers.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../platform/async/event_loop.ts";
import { toErrorCode } from "../../platform/errors/error_code.ts";
import { HttpError } from "../../platform/network/http_error.ts";
import type { Access } from "../auth/access.ts";
import { formatClientName } from "../auth/client_access.ts";
import { SEQUENCE_HEADER } from "./message.ts";

/**
 * Checks that a bus can list its delayed events.
 *
 * @param action The error names it as the action that needs them.
 * @throws {HttpError} If it cannot.
 */
export async function checkCanReadScheduled(bus: Bus, action: string): Promise<void> {
  if (await canReadScheduled(bus)) return;
  throw new HttpError(
    400,
    `cannot ${action}: this bus does not list them; serve a directory, a database, or NATS with a stream`,
  );
}

async function canReadScheduled({ later }: Bus): Promise<boolean> {
  try {
    // The client of a hub always has `later`. Only a request shows whether the hub's bus has it, too.
    await later?.read("none");
    return later !== undefined;
  } catch (error) {
    if (toErrorCode(error) === "unsupported") return false;
    throw error;
  }
}

/** Returns the scheduled messages of some topics, in the order in which they are due. */
export async function* readScheduledEvents(
  bus: Bus,
  matchesTopic: (topic: string) => boolean,
): AsyncGenerator<EventParts> {
  for (const { id } of await listScheduled(bus, matchesTopic)) {
    const event = await readScheduledEvent(bus, id);
    if (event !== undefined) yield event;
  }
}

/**
 * Finds the scheduled messages that a new message replaces.
 *
 * @param access the permissions of its client
 * @returns their ids
 * @throws {HttpError} If one is from another publisher, and the client may not read the topic.
 */
export async function findReplacedIds(
  bus: Bus,
  topic: string,
  sequenceId: string,
  access: Access | undefined,
): Promise<string[]> {
  if (!await canReadScheduled(bus)) return [];
  const ids: string[] = [];
  for (const { id } of await listScheduled(bus, (other) => other === topic)) {
    const { headers = {} } = await readScheduledEvent(bus, id) ?? {};
    if ((headers[SEQUENCE_HEADER] ?? id) !== sequenceId) continue;
    if (access?.mayRead(topic) === false && (access.name === undefined || headers[PUBLISHED_BY] !== access.name)) {
      throw new HttpError(
        403,
        `${formatClientName(access)} may not cancel another publisher's message on a topic it cannot read`,
      );
    }
    ids.push(id);
  }
  return ids;
}

/** Lists delayed events without the recurring ones, which ntfy does not have. */
async function listScheduled(bus: Bus, matchesTopic: (topic: string) => boolean): Promise<DelayedEvent[]> {
  return (await bus.later?.list() ?? []).filter(({ topic, cron }) => cron === undefined && matchesTopic(topic));
}

async function readScheduledEvent(bus: Bus, id: string): Promise<EventParts | undefined> {
  if (isTimeSliceOver()) await yieldToEventLoop();
  try {
    return await bus.later?.read(id);
  } catch (error) {
    // The file of another user must not block all messages of its topic.
    if (error instanceof UnreadableEventError) return undefined;
    throw error;
  }
}
