/**
 * The limit of a payload. It is apart from `event.ts`, so that `ollie pub` does not load the code that reads payloads.
 *
 * @module
 */

/**
 * Maximum bytes of a payload that a bus takes and delivers: 10 MiB.
 *
 * JSON may need six characters for one byte. A payload of this size, as JSON, still fits in a WebSocket frame of
 * 64 MiB, the longest that Deno's client takes. Parsing it takes 2 s of a CPU and 0.9 GB at worst. A payload of
 * 64 MiB would take 14 s and 3.7 GB.
 */
export const MAX_PAYLOAD_BYTES = 10 * 1024 * 1024;
