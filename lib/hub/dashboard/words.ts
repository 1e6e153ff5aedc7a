/**
 * Numbers and times as people read them.
 *
 * @module
 */
const grouped = new Intl.NumberFormat("en");

/** Writes a number, such as `1,000`. */
export function countText(count: number): string {
  return grouped.format(count);
}

/**
 * Writes a number of things, such as `1,000 events`.
 *
 * @param count the number
 * @param thing the noun, in the singular
 */
export function things(count: number, thing: string): string {
  return `${grouped.format(count)} ${thing}${count === 1 ? "" : "s"}`;
}

/** Writes a number of events a second, with a decimal below 100. */
export function rateText(rate: number): string {
  return rate === 0 || rate >= 100 ? grouped.format(Math.round(rate)) : rate.toFixed(1);
}

/** Writes how long ago something was, such as `5 min`. */
export function agoText(milliseconds: number): string {
  const seconds = milliseconds / 1000;
  if (seconds < 1.5) return "now";
  if (seconds < 100) return `${Math.round(seconds)} s`;
  if (seconds < 100 * 60) return `${Math.round(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.round(seconds / 3600)} h`;
  return `${grouped.format(Math.round(seconds / 86400))} d`;
}

/** Writes a size, such as `1.5 KiB`. */
export function sizeText(bytes: number): string {
  if (bytes < 1024) return things(bytes, "byte");
  if (bytes < 1024 * 1024) return `${(bytes / 1024).toFixed(1)} KiB`;
  return `${(bytes / 1024 / 1024).toFixed(1)} MiB`;
}

/**
 * Writes a local time: to the millisecond if it is today, else the date and the time to the second.
 *
 * @param milliseconds since 1970
 * @param now the present time, in milliseconds since 1970
 */
export function clockText(milliseconds: number, now: number): string {
  const date = new Date(milliseconds);
  if (Number.isNaN(date.getTime())) return "?";
  const day = [date.getHours(), date.getMinutes(), date.getSeconds()].map(twoDigits).join(":");
  if (date.toDateString() === new Date(now).toDateString()) {
    return `${day}.${String(date.getMilliseconds()).padStart(3, "0")}`;
  }
  return `${twoDigits(date.getMonth() + 1)}-${twoDigits(date.getDate())} ${day}`;
}

function twoDigits(number: number): string {
  return String(number).padStart(2, "0");
}
