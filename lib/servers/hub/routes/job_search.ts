/**
 * Searches the topics and payloads of jobs.
 *
 * @module
 */
import type { JobStatus, ListedJob } from "../../../core/work/work.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import { tryDecodeUtf8 } from "../../../platform/encoding/bytes.ts";
import { compileSearchTerm, findSearchTerm } from "../session/search.ts";

/** Maximum characters of a preview, and of its part before a match. A phone shows about 45. */
const PREVIEW_CHARACTERS = 200;
const CONTEXT_CHARACTERS = 20;

/** Returns up to `limit` jobs that have each word of `search`. A preview shows a match, or else the payload's start. */
export async function searchJobs(
  payloads: AsyncIterable<[JobStatus, Uint8Array | undefined]>,
  search: string,
  limit: number,
): Promise<ListedJob[]> {
  const patterns = search.match(/\S+/g)?.map(compileSearchTerm) ?? [];
  const found = [];
  for await (const [job, payload] of payloads) {
    if (isTurnOver()) await waitForTurn();
    const text = payload && tryDecodeUtf8(payload);
    let index = 0;
    for (const pattern of patterns) {
      if (index >= 0 && !pattern.test(job.topic)) index = await findSearchTerm(text ?? "", pattern);
    }
    if (index >= 0) found.push({ ...job, preview: text && cutPreview(text, index) });
    if (found.length >= limit) break;
  }
  return found;
}

function cutPreview(text: string, matchIndex: number): string {
  const start = Math.max(0, matchIndex - CONTEXT_CHARACTERS);
  // A slice would keep the whole payload in memory, and may end within a character.
  const bytes = new TextEncoder().encode(text.slice(start, start + PREVIEW_CHARACTERS));
  return (start > 0 ? "…" : "") + new TextDecoder().decode(bytes);
}
