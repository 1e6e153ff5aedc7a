/**
 * ntfy's scheduled messages, which are the delayed events of the bus: lists them, and finds those that a new message
 * replaces.
 *
 * @see https://docs.ntfy.sh/publish/#scheduled-delivery
 * @module
 */
import { isTimeSliceOver, yieldToEventLoop } from "../async/event_loop.ts";
import type { Access } from "../auth/access.ts";
import { formatClientName } from "../auth/client_access.ts";
import type { Bus } from "../bus/bus.ts";
import type { DelayedEvent } from "../bus/delayed.ts";
import { UnreadableEventError } from "../event/errors.ts";
import type { EventParts } from "../event/event.ts";
import { PUBLISHED_BY } from "../event/headers.ts";
import { HttpError } from "../network/http_error.ts";
import { SEQUENCE_HEADER } from "./message.ts";

/**
 * Checks that a bus can return the payloads and the headers of its delayed events.
 *
 * @param bus of the server
 * @param action that needs them, for the error
 * @throws {HttpError} If it cannot.
 */
export function checkCanReadScheduled(bus: Bus, action: string): void {
  if (bus.later?.read !== undefined) return;
  throw new HttpError(400, `cannot ${action}: this bus does not show their content; serve a directory or mem:`);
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
 * @param bus of the server
 * @param topic of the new message
 * @param sequenceId of the new message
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
  // Without the content, only an id can match. Do not ask for more, since the bus may have no delayed events at all.
  if (bus.later?.read === undefined && !isFutureEventId(sequenceId)) return [];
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

/** Whether a text may be the id of a delayed event that still waits. Such an id begins with its due time in UTC. */
function isFutureEventId(id: string): boolean {
  const [, second, milliseconds] = /^([\dT:-]{19}),(\d{3})/.exec(id) ?? [];
  return Date.parse(`${second}.${milliseconds}Z`) > Date.now();
}

/** Lists delayed events without the recurring ones, which ntfy does not have. */
async function listScheduled(bus: Bus, matchesTopic: (topic: string) => boolean): Promise<DelayedEvent[]> {
  return (await bus.later?.list() ?? []).filter(({ topic, cron }) => cron === undefined && matchesTopic(topic));
}

async function readScheduledEvent(bus: Bus, id: string): Promise<EventParts | undefined> {
  if (isTimeSliceOver()) await yieldToEventLoop();
  try {
    return await bus.later?.read?.(id);
  } catch (error) {
    // The file of another user must not block all messages of its topic.
    if (error instanceof UnreadableEventError) return undefined;
    throw error;
  }
}
