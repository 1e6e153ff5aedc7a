/**
 * Loads the schedule of a recurring event. Only stores and servers need it.
 *
 * @module
 */
import { CronSchedule } from "../../../platform/time/cron.ts";
import { cronerLoader } from "../../../platform/time/croner_loader.ts";
import { createRecurrenceError, type Recurrence } from "./recurrence.ts";

/**
 * Returns the times of a recurring event. The first call loads `croner`.
 *
 * @param topic the event's topic, for the error
 * @throws {RefusedEventError} If the expression or the zone is invalid, or the expression never occurs.
 */
export async function loadCronSchedule(topic: string, { cron, timeZone }: Recurrence): Promise<CronSchedule> {
  const croner = await cronerLoader.load();
  try {
    return new CronSchedule(croner, cron, timeZone);
  } catch (error) {
    throw error instanceof RangeError ? createRecurrenceError(topic, error.message) : error;
  }
}
