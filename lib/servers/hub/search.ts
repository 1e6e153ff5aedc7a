/**
 * Searches events for texts: those of a replay, of jobs and of schedules.
 *
 * @module
 */
import type { RawEvent } from "../../core/event/event.ts";
import { removeColors } from "../../core/work/format.ts";
import type { JobStatus, ListedJob, RawWorkGroups } from "../../core/work/work.ts";
import { isTurnOver, LARGE_MESSAGE_BYTES, waitForLongTurn, waitForTurn } from "../../platform/async/fair_share.ts";
import { tryDecodeUtf8 } from "../../platform/encoding/bytes.ts";
import { realTime } from "../../platform/time/clock.ts";
import { decodeJsonEscapes, extractSearchableText, MAX_SEARCH_TERM_LENGTH } from "../../protocols/hub/envelope.ts";
import type { FrameCache } from "./delivery/frames.ts";

/** Interval of progress reports, in milliseconds. */
const PROGRESS_INTERVAL_MS = 1000;

/** Number of characters that are searched in one step. For some texts, that takes 10 ms. */
const CHUNK_CHARACTERS = 64 * 1024;

/** Maximum characters of a preview, and of its part before a match. A phone shows about 45. */
const PREVIEW_CHARACTERS = 200;
const CONTEXT_CHARACTERS = 20;

/** Minimum length of a word that matches a part of an id. */
const MIN_ID_CHARACTERS = 8;

/** The search in one replay. */
export class ReplaySearch {
  readonly #patterns: readonly RegExp[];
  readonly #frameCache: FrameCache;
  readonly #onProgress: (time: string) => void;
  /** When to report again, on the clock of `realTime.now()`. */
  #nextProgressAt = 0;

  /** @param onProgress called with the time of the first event, and then once a second with that of the next one */
  constructor(texts: readonly string[], frameCache: FrameCache, onProgress: (time: string) => void) {
    this.#patterns = texts.map(compileSearchTerm);
    this.#frameCache = frameCache;
    this.#onProgress = onProgress;
  }

  /**
   * Whether an event has each text in its topic, its payload or its headers, in upper or lower case. Yields between
   * turns.
   *
   * @param event the next event of the replay, which the client may receive
   */
  async matches(event: RawEvent): Promise<boolean> {
    if (realTime.now() >= this.#nextProgressAt) {
      this.#onProgress(event.time);
      this.#nextProgressAt = realTime.now() + PROGRESS_INTERVAL_MS;
    }
    const unmatchedPatterns = this.#patterns.filter((pattern) => !pattern.test(event.topic));
    if (unmatchedPatterns.length === 0) return true;
    if (event.payload.length > LARGE_MESSAGE_BYTES) await waitForLongTurn();
    const text = extractSearchableText(this.#frameCache.event(event).frame("position").text);
    for (const pattern of unmatchedPatterns) {
      if (await findSearchTerm(text, pattern) < 0) return false;
    }
    return true;
  }
}

/**
 * Returns up to `limit` jobs that have each word of `search` in a text that the dashboard shows. A preview shows a match
 * in the payload, or else its start.
 */
export async function searchJobs(
  groups: RawWorkGroups,
  group: string,
  jobs: readonly JobStatus[],
  { search, limit }: { readonly search: string; readonly limit: number },
): Promise<ListedJob[]> {
  const patterns = compileSearch(search);
  const found = [];
  for await (const [job, payload] of groups.payloads(group, jobs)) {
    if (isTurnOver()) await waitForTurn();
    const text = payload && tryDecodeUtf8(payload);
    const wanted = await listMissingTerms(omitIdTerms(patterns, job.id), [
      job.topic,
      job.worker,
      removeColors(job.reason ?? ""),
    ]);
    const spellings = wanted.length === 0 ? [] : listSpellings(text);
    let missing = await listMissingTerms(wanted, spellings);
    const inPayload = wanted.findLast((pattern) => !missing.includes(pattern));
    if (missing.length > 0 && !groups.storesNoAttempts) {
      const { attempts = [] } = await groups.job(group, job.id) ?? {};
      const texts = attempts.flatMap(({ worker, reason, output }) => [worker, reason, removeColors(output)]);
      missing = await listMissingTerms(missing, texts);
    }
    if (missing.length > 0) continue;
    found.push({
      ...job,
      preview: text && (inPayload && await findPreview(spellings, inPayload) || cutPreview(text, 0)),
    });
    if (found.length >= limit) break;
  }
  return found;
}

/** Returns an expression for each word of a search. */
export function compileSearch(search: string): RegExp[] {
  return search.match(/\S+/g)?.map(compileSearchTerm) ?? [];
}

/** Returns the expressions that do not name an id. A short one, such as `42`, would be in many ids by chance. */
export function omitIdTerms(patterns: readonly RegExp[], id: string): RegExp[] {
  return patterns.filter((pattern) => (id.match(pattern)?.[0].length ?? 0) < Math.min(MIN_ID_CHARACTERS, id.length));
}

/** Returns the expressions that match none of some texts. Yields between turns. */
export async function listMissingTerms(
  patterns: readonly RegExp[],
  texts: readonly (string | undefined)[],
): Promise<RegExp[]> {
  const missing = new Set(patterns);
  for (const text of texts) {
    for (const pattern of missing) if (text && await findSearchTerm(text, pattern) >= 0) missing.delete(pattern);
  }
  return [...missing];
}

/** Returns a payload as it reads if it is JSON, and as it is written. The dashboard shows both. */
export function listSpellings(text = ""): string[] {
  return [...new Set([decodeJsonEscapes(text), text])];
}

async function findPreview(texts: readonly string[], pattern: RegExp): Promise<string | undefined> {
  for (const text of texts) {
    const index = await findSearchTerm(text, pattern);
    if (index >= 0) return cutPreview(text, index);
  }
}

function cutPreview(text: string, matchIndex: number): string {
  const start = Math.max(0, matchIndex - CONTEXT_CHARACTERS);
  // A slice would keep the whole payload in memory, and may end within a character.
  const bytes = new TextEncoder().encode(text.slice(start, start + PREVIEW_CHARACTERS));
  return (start > 0 ? "…" : "") + new TextDecoder().decode(bytes);
}

/** Returns an expression that finds a text in upper or lower case. */
function compileSearchTerm(text: string): RegExp {
  return new RegExp(text.replace(/[\^$.*+?()[\]{}|\\/]/g, "\\$&"), "iu");
}

/** Returns the index of the first match, or -1. Yields between turns. */
async function findSearchTerm(text: string, pattern: RegExp): Promise<number> {
  for (let offset = 0; offset < text.length; offset += CHUNK_CHARACTERS) {
    if (isTurnOver()) await waitForTurn();
    // A match may begin in this chunk and end in the next one.
    const index = text.slice(offset, offset + CHUNK_CHARACTERS + MAX_SEARCH_TERM_LENGTH).search(pattern);
    if (index >= 0) return offset + index;
  }
  return -1;
}
